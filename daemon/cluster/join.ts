import {
  isEventFrame,
  type MemberEvent,
  type MemberSnapshot,
  type Profile,
  type SelfRecord,
} from '../../membership/index.ts'
import {
  type Address,
  claimLaunch,
  encodeDocument,
  FEATURES,
  FleetError,
  genesisVotersOf,
  type InviteToken,
  type LaunchToken,
  type Millis,
  millis,
  type Plan,
  type Statement,
} from '../../protocol/index.ts'
import { tuneForFleetOf } from '../base/large-fleet.ts'
import { auditRefusals } from './audit/index.ts'
import type { EventBus } from './event-bus.ts'
import { createEvents, type Events } from './events/index.ts'
import { createJoinNames, type JoinNames } from './join-names.ts'
import { withRealAddressFirst } from './legacy/member-addresses.ts'
import { takeDeltas } from './legacy/whole-messages.ts'
import { createMembers, type Members } from './members/index.ts'
import { followMembers, type MemberIndex } from './members/member-index.ts'
import type { HeadCarrier } from './members/report-deltas.ts'
import { createSerfEventMapper } from './members/serf-events.ts'
import type { NodeContext } from './node-context.ts'
import type { NodeLabels } from './trust/index.ts'

/**
 * How long this daemon is assumed to have been down before it started. It may have missed member failures in that
 * window, so they are reported to event handlers, at the risk of a duplicate. Older failures are not reported.
 */
const ASSUMED_DOWNTIME_MS = 10 * 60_000

/** Makes this node a member of a fleet, and starts and stops membership and user events. */
export interface JoinLifecycle {
  /** Undefined until the daemon has joined a fleet. */
  events(): Events | undefined
  /** Redeems an invite, starts membership if it is not running, and dials the invite's addresses. */
  enter(token: InviteToken): Promise<void>
  /** Keeps dialling an address until a member answers. Dialling is deferred until this daemon has joined a fleet. */
  seek(address: Address): void
  /** Starts membership with the stored certificate. */
  resume(): Promise<void>
  close(): Promise<void>
}

/** Computes this node's labels, some of which may be dictated by its invite. */
export interface LabelBinder {
  /** Throws `unauthorized` if the invite sets a configured tag to a different value. */
  assertAllowedBy(token: InviteToken): void
  /**
   * Computes this node's class, group, zone and tags from the configuration, the tags set at run time and the invite.
   * `check` can reject the result.
   */
  bind(check: (labels: NodeLabels) => Promise<void>): Promise<NodeLabels>
}

/** Callbacks into the rest of the daemon during a join, listed in the order in which they are called. */
export interface JoinHooks {
  /** Rejects if the host may not join this group now. */
  enterGroup(group: string): Promise<void>
  services(): SelfRecord['services']
  privateNetwork?(): SelfRecord['network']
  followEvents(events: Events): void
  /** Called once membership is running and all stored documents have been applied. */
  joined(group: string): Promise<void>
}

export interface JoinInit {
  readonly name: string
  readonly version: string
  /** Feature flags that this host announces in addition to those of its fleetd version. */
  readonly features: readonly string[]
  /** The memory, in bytes, that is available to the releases on this host. */
  readonly memory: number
  readonly profile: () => Profile
  /** The launch token, present if this host was launched to replace another host. */
  readonly launched: LaunchToken | undefined
  /** Like `now`, but with sub-millisecond precision, for measuring round-trip times. */
  readonly exactNow: () => Millis
  readonly labels: LabelBinder
  readonly eventBus: EventBus
  readonly heads: HeadCarrier
  readonly plans: {
    isCurrent(plan: Statement<Plan>): boolean
    auditForged(plan: Uint8Array, reason: FleetError): void
  }
  readonly hooks: JoinHooks
}

export function createJoinLifecycle(node: NodeContext, init: JoinInit): JoinLifecycle {
  const { dataDir, network, trust, directory, metered, documents, now, random, log } = node
  const { launched, eventBus, hooks } = init
  let events: Events | undefined
  let starting: Promise<void> | undefined
  const pending: Address[] = []
  const isResting = (): boolean => metered.isSelfMetered() && network.links().some(metered.isMeteredLink)
  const names = createJoinNames({ network, members: directory.all, isResting, now, random, log })
  subscribe(node, () => events)

  const toSerfEvent = createSerfEventMapper(millis(now() - ASSUMED_DOWNTIME_MS))
  const publishMemberEvent = (event: MemberEvent, member: MemberSnapshot): void => {
    const serfEvent = toSerfEvent(event, member)
    if (serfEvent !== undefined) eventBus.publish({ type: 'members', event: serfEvent, members: [member] })
  }

  /**
   * Wraps `members` to emit a member-update event when this node's own tags change, as Serf does. The membership state
   * machine emits events only for other nodes.
   */
  const withOwnUpdates = (members: Members): Members => ({
    ...members,
    changeRecord(change) {
      members.changeRecord(change)
      if (change.tags !== undefined) publishMemberEvent('update', { ...members.find(network.self)!, tags: change.tags })
    },
  })

  function recordOf(labels: NodeLabels): SelfRecord {
    const services = hooks.services()
    const privateNetwork = hooks.privateNetwork?.()
    return {
      name: init.name,
      addresses: [...network.addresses()],
      class: labels.class,
      ...(metered.isSelfMetered() && { metered: true }),
      zone: labels.zone,
      group: labels.group,
      tags: labels.tags,
      version: init.version,
      features: [...FEATURES, ...init.features],
      memory: init.memory,
      certificate: trust.credentials()!.certificate,
      ...(launched === undefined ? {} : { replaces: claimPredecessor(node, launched) }),
      ...(services === undefined ? {} : { services }),
      ...(privateNetwork && { network: privateNetwork }),
    } as SelfRecord
  }

  const hasMetNobody = async (): Promise<boolean> => (await dataDir.peers.load()).length === 0

  async function startServices(members: Members, group: string): Promise<void> {
    // Gossip all policies again, in case a crash or disk error came between applying one and gossiping it.
    for (const { bytes } of trust.demand().chain.slice(1)) await members.addDocument(encodeDocument('policy', bytes))
    const isFounder =
      genesisVotersOf(trust.demand(), group)?.includes(network.self) === true &&
      !dataDir.damage.hasLost('state/peers') &&
      (await hasMetNobody())
    events = await createEvents({
      network,
      trust,
      isFounder,
      directory: dataDir.path,
      now,
      random,
      log,
      damage: dataDir.damage,
      bus: eventBus,
      knows: members.knows,
      metered,
    })
    hooks.followEvents(events)
    for (const peer of network.links()) events.network.linkUp(peer)
    publishMemberEvent('join', withRealAddressFirst(members.find(network.self)!))
    for (const revoked of trust.demand().revoked.keys()) {
      members.revoked(revoked)
      events.revoked(revoked)
    }
    await hooks.joined(group)
  }

  async function resume(): Promise<void> {
    const labels = await init.labels.bind(({ group }) => hooks.enterGroup(group))
    const members = await createMembers({
      network,
      trust,
      store: dataDir,
      profile: init.profile(),
      epoch: dataDir.epoch,
      record: recordOf(labels),
      now,
      exactNow: init.exactNow,
      random,
      log,
      heads: init.heads,
      takesDeltas: () => takeDeltas(directory.all()),
      isCurrentPlan: init.plans.isCurrent,
      onEvent(event, member) {
        log[event === 'update' ? 'debug' : 'info'](
          { event: `member-${event}`, node: member.id, name: member.name },
          `${member.name}: ${event}`,
        )
        if (event === 'join') tuneForFleetOf(directory.members()?.stats().alive ?? 0)
        publishMemberEvent(event, withRealAddressFirst(member))
      },
      onDocument: documents.apply,
      onRefused: auditRefusals(node.audit.note, init.plans.auditForged),
    })
    const index = indexLookup(members)
    directory.attach(withOwnUpdates(withIndexAndNames(members, index, names)), index)
    try {
      await startServices(members, labels.group)
    } catch (error) {
      // Undo the partial start, so that the next join begins from a clean state.
      members.stop()
      await events?.close()
      events = undefined
      directory.attach(undefined)
      throw error
    }
    // Dial the invite's saved addresses: a device that joined offline may restart before it first reaches a member.
    if (await hasMetNobody()) pending.push(...(await dataDir.bootstrap.load()))
    for (const address of pending.splice(0)) seek(address)
  }

  function seek(address: Address): void {
    const members = directory.members()
    if (members === undefined) pending.push(address)
    else members.join([address])
  }

  return {
    events: () => events,
    async enter(token) {
      const known = trust.authority()
      // Check the invite against this node's configured tags before storing anything, so that a refused node can still
      // join with another invite.
      if (known === undefined) init.labels.assertAllowedBy(token)
      // If the operators changed while this host was away, it needs the newer policies before any peer will admit it.
      else if (known.fleet === token.fleet)
        for (const policy of token.chain.slice(known.chain.length)) await documents.acceptPolicy(policy)
      const isNew = await trust.enter(token, node.labels())
      if (isNew) directory.members()?.changeRecord({ certificate: trust.credentials()!.certificate })
      // Start membership only once, even if several joins run concurrently.
      if (directory.members() === undefined) {
        starting ??= resume().finally(() => {
          starting = undefined
        })
        await starting
      }
      if (token.bootstrap.length === 0) return
      if (await hasMetNobody()) await dataDir.bootstrap.save(token.bootstrap)
      directory.members()!.join(token.bootstrap)
    },
    seek,
    resume,
    async close() {
      names.stop()
      directory.members()?.stop()
      await events?.close()
    },
  }
}

/** Builds the member index for the rest of the daemon, listing real addresses before container bridge addresses. */
const indexLookup = (members: Members): (() => MemberIndex) =>
  followMembers({
    changes: members.changes,
    find(node) {
      const member = members.find(node)
      return member && withRealAddressFirst(member)
    },
  })

/** Wraps `members` so that lookups use the index, and DNS names passed to `join` are resolved periodically. */
function withIndexAndNames(members: Members, index: () => MemberIndex, names: JoinNames): Members {
  return {
    ...members,
    members: () => index().all(),
    find: node => index().find(node),
    join(addresses, peer) {
      members.join(addresses, peer)
      names.follow(addresses)
    },
  }
}

/** Forwards network events to the membership and user event services. Events before the node has joined are dropped. */
function subscribe({ subscriptions, documents, directory }: NodeContext, events: () => Events | undefined): void {
  const { members } = directory
  subscriptions.links(
    {
      linkUp(peer) {
        members()?.events.linkUp(peer)
        events()?.network.linkUp(peer)
      },
      linkDown(peer, cause) {
        members()?.events.linkDown(peer, cause)
        events()?.network.linkDown(peer)
      },
      frame: (peer, frame) => (isEventFrame(frame) ? events()?.network : members()?.events)?.frame(peer, frame),
      heard: peer => members()?.events.heard(peer),
      discovered: (peer, addresses) => members()?.events.discovered(peer, addresses),
      moved: addresses => members()?.changeRecord({ addresses: [...addresses] }),
    },
    // Run before the other listeners, because they look peers up in the member list.
    { first: true },
  )
  subscriptions.topic('members', message => members()?.gossip(message) ?? 'ignore')
  subscriptions.deltasTopic('report', (message, from) => members()?.gossipDelta(message, from) ?? 'ignore')
  subscriptions.eventsTopic('event', (statement, from) => events()?.gossip(statement, from) ?? 'ignore')
  documents.onRevocation(node => events()?.revoked(node))
}

/**
 * Signs a statement that this host replaces the host that launched it. Throws `refused` if the token is for a different
 * fleet.
 */
function claimPredecessor({ trust, network, now }: NodeContext, token: LaunchToken): SelfRecord['replaces'] {
  const { fleet, body } = token.launch
  if (fleet !== trust.demand().fleet)
    throw new FleetError(
      'refused',
      `cannot join fleet ${trust.demand().fleet.slice(0, 12)}: this host was launched to replace a host of fleet ${fleet.slice(0, 12)}; use an invite of that fleet`,
    )
  return { node: body.node, host: body.host, claim: claimLaunch(token, network.self, now()).bytes }
}
