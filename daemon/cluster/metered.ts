// What a daemon does for metered links, at either end (docs/internals/metered.md).
import type { Logger } from 'pino'
import {
  createPollFilter,
  createTokenBucket,
  decodeGossip,
  isMetered,
  isMeteredLink,
  type MeteredLinks,
} from '../../membership/index.ts'
import {
  ANNOUNCEMENT,
  capabilitiesOfMembers,
  type FleetId,
  millis,
  type NodeId,
  open,
  type Random,
  RECORD,
  SIGNED_VALUE,
} from '../../protocol/index.ts'
import { everySeconds } from '../base/every.ts'
import { deltaKindOf } from '../network/gossip/deltas-topic.ts'
import { eventsKindOf } from '../network/gossip/events-topic.ts'
import type { MeteredNetwork, Network, Topic } from '../network/index.ts'
import type { MemberDirectory } from './members/directory.ts'

const REVIEW_SECONDS = 5
/** Limits the ignored ledger values that are passed on, since gossip has no penalty for sending them. */
const IGNORED_BYTES = { perSecond: 1_024, burst: 1_024 * 1_024 }

export interface MeteredInit {
  /** Whether this host has the `metered` setting. */
  readonly isWanted: boolean
  readonly directory: Pick<MemberDirectory, 'members' | 'all' | 'find'>
  readonly network: () => Pick<Network, 'links' | 'reconsider'>
  readonly fleet: () => FleetId
  readonly random: Random
  readonly log: Pick<Logger, 'info' | 'warn'>
}

/** Which metered hosts need a gossiped message. */
type Audience = 'none' | 'all' | { readonly group: string }

export class Metered implements MeteredLinks, MeteredNetwork {
  private isOn: boolean
  private readonly ignored = createTokenBucket(IGNORED_BYTES.perSecond, IGNORED_BYTES.burst)

  constructor(private readonly init: MeteredInit) {
    this.isOn = init.isWanted
    if (init.isWanted) everySeconds(REVIEW_SECONDS, () => this.review())
  }

  readonly isSelfMetered = (): boolean => this.isOn

  readonly isMeteredLink = (peer: NodeId): boolean => {
    const { directory } = this.init
    return isMeteredLink(directory.members()?.record(), directory.find(peer))
  }

  readonly alwaysOn = (): NodeId[] => {
    const { directory, random } = this.init
    const members = directory.all().filter(member => member.class !== 'intermittent' && member.status === 'alive')
    return random.shuffle(members.map(({ id }) => id))
  }

  /** Creates a function that returns those of `peers` that one periodic check may ask now. */
  pollFilter(): (peers: readonly NodeId[]) => NodeId[] {
    const filter = createPollFilter(this)
    return peers => filter(performance.now(), peers)
  }

  readonly recipients = (topic: Topic, message: Uint8Array, isNews: boolean): NodeId[] => {
    const { directory, network, fleet } = this.init
    const linked = network()
      .links()
      .filter(peer => isMetered(directory.find(peer)))
    if (linked.length === 0) return []
    const audience = audienceOf(fleet(), topic, message, isNews)
    if (audience === 'none') return []
    const needing = audience === 'all' ? linked : linked.filter(peer => directory.find(peer)?.group === audience.group)
    if (isNews || needing.length === 0) return needing
    return this.ignored.take(millis(Math.floor(performance.now())), message.byteLength) ? needing : []
  }

  /** An older host would pass no gossip on to this one, and would list it as away, so saving waits for its upgrade. */
  private review(): void {
    const { directory, network, log } = this.init
    const alwaysOn = directory.all().filter(member => member.class !== 'intermittent')
    const [old] = capabilitiesOfMembers(alwaysOn).lacking('servesMeteredHosts')
    const members = directory.members()
    if (members === undefined || this.isOn === (old === undefined)) return
    this.isOn = old === undefined
    members.changeRecord({ metered: this.isOn || undefined })
    network().reconsider()
    if (old === undefined) log.info('the "metered" setting is in effect again')
    else log.warn(`the "metered" setting has no effect while ${old.name} runs fleetd ${old.version}; upgrade that host`)
  }
}

/**
 * Leaves out what grows with the fleet even when nothing happens: health reports, audit heads and other devices'
 * addresses. A ledger value counts even if this host has no use for it, since it may not know that group's voters.
 */
function audienceOf(fleet: FleetId, topic: Topic, message: Uint8Array, isNews: boolean): Audience {
  try {
    switch (topic) {
      case 'rollouts':
        return open(SIGNED_VALUE, fleet, message).body
      case 'deltas':
        return deltaKindOf(message) === 'notice' ? open(ANNOUNCEMENT, fleet, message.subarray(1)).body : 'none'
      case 'events':
        return isNews && eventsKindOf(message) !== 'audit' ? 'all' : 'none'
      case 'members': {
        const [kind, bytes] = decodeGossip(message)
        if (!isNews || kind === 'vitals') return 'none'
        return kind === 'record' && open(RECORD, fleet, bytes).body.class === 'intermittent' ? 'none' : 'all'
      }
    }
  } catch {
    // A newer fleetd wrote it. The metered host gets it by its next poll.
    return 'none'
  }
}
