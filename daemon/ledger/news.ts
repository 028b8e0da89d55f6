import * as z from 'zod'
import {
  check,
  decode,
  encode,
  FleetError,
  fields,
  LIMITS,
  type Millis,
  NeedsUpgradeError,
  NOTICE,
  type NodeId,
  type Notice,
  nodeIdOf,
  open,
  type Random,
  type Statement,
} from '../../protocol/index.ts'
import {
  type Claim,
  credibleClaim,
  decodeValue,
  encodeValue,
  isNewer,
  type LedgerValue,
  type Position,
  type VoterState,
} from '../../rollout/index.ts'
import { timeLimit } from '../base/time-limit.ts'
import type { Trust } from '../cluster/trust/index.ts'
import type { GossipVerdict, Network } from '../network/index.ts'
import type { LedgerMembers } from './members.ts'
import type { Witnessed } from './own-voter.ts'
import { alreadyRecoveredError } from './refusal-error.ts'
import type { Registers } from './registers.ts'

/** Request: a group and the asker's position in its ledger. Response: a notice of a newer value, or empty. */
const SERVICE = 'ledger-news'
const requestSchema = z.tuple([fields.label, fields.counter, fields.counter])
const REQUEST_TIMEOUT_MS = 5_000
/** How long to wait for a second member to confirm or contradict who the voters are. */
const DISCOVERY_TIMEOUT_MS = 2_000
/** How many neighbours are asked at once. */
const FANOUT = 5
const NO_POSITION: Position = { epoch: 0, version: 0 }

/** A ledger value that a member has signed as committed. */
export interface Report {
  readonly value: LedgerValue
  readonly signer: NodeId
  readonly bytes: Uint8Array
}

/** What members tell each other about ledgers, without a quorum. Only a voter's signature makes it more than hearsay. */
export interface LedgerNews {
  /** Verifies a gossiped notice. Returns a verdict if it is unusable. */
  open(message: Uint8Array): Report | GossipVerdict
  publish(value: LedgerValue): void
  /** Keeps a voter's notice, to pass it on with that signature. */
  keep(report: Report): void
  /** Asks one neighbour for a newer value. */
  askNeighbour(known: LedgerValue, signal: AbortSignal): Promise<Report | undefined>
  /**
   * Asks neighbours who the voters are, and directs requests to those. With `widely` it asks other members too.
   * `onFound` is called for each newer epoch.
   */
  discover(group: string, signal: AbortSignal, options?: { widely: boolean; onFound(): void }): Promise<void>
  /**
   * The newest value that this node or any live member has. Throws `refused` if a member has applied a recovery that
   * this node lacks.
   */
  gather(group: string, signal: AbortSignal): Promise<LedgerValue | undefined>
  /** Looks for proof of a value that is newer than a voter's state. */
  witness(state: VoterState, signal: AbortSignal): Promise<Witnessed>
}

export interface LedgerNewsInit {
  readonly trust: Trust
  readonly network: Network
  readonly registers: Pick<Registers, 'epochStart' | 'lastVoters' | 'useVotersOf' | 'isKnownEra'>
  readonly members: LedgerMembers
  /** The cached value. */
  readonly known: (group: string) => LedgerValue | undefined
  /** Whether this node knew other members before it started. */
  readonly hasHadPeers: () => Promise<boolean>
  readonly now: () => Millis
  readonly random: Random
}

export function createLedgerNews(init: LedgerNewsInit): LedgerNews {
  const { trust, network, registers, members, now, random } = init
  const kept = new Map<string, Report>()
  const someOf = (nodes: readonly NodeId[]): NodeId[] => random.shuffle(nodes).slice(0, FANOUT)

  function sign(value: LedgerValue): Report {
    const { group, epoch, version } = value
    const { bytes } = trust.sign(NOTICE, { group, epoch, version, value: encodeValue(value) })
    return { value, signer: network.self, bytes }
  }

  function openNotice(message: Uint8Array): Report | GossipVerdict {
    let notice: Statement<Notice>
    let value: LedgerValue
    try {
      notice = open(NOTICE, trust.demand().fleet, message)
    } catch (error) {
      return error instanceof NeedsUpgradeError ? 'ignore' : 'reject'
    }
    try {
      value = decodeValue(notice.body.value)
    } catch {
      // A newer release may have written it, so do not penalize the sender.
      return 'ignore'
    }
    const signer = nodeIdOf(notice.signers[0]!)
    // An unknown signer may be a new member, so do not penalize the sender. Nodes that know it will relay the notice.
    if (!members.isMember(signer)) return 'ignore'
    if (value.group !== notice.body.group || value.epoch !== notice.body.epoch || value.version !== notice.body.version)
      return 'reject'
    // Do not penalize the sender for a future timestamp: this host's clock may be the wrong one.
    return notice.clock > now() + LIMITS.clockSkew ? 'ignore' : { value, signer, bytes: notice.bytes }
  }

  /** The cached value, or the first of the epoch that the quorum client uses. */
  function newestKnown(group: string, only?: 'verified'): LedgerValue | undefined {
    const value = init.known(group)
    const epochStart = registers.epochStart(group, only)
    return epochStart === undefined || (value !== undefined && !isNewer(epochStart, value)) ? value : epochStart
  }

  network.serve(SERVICE, (_from, body) => {
    const question = check(requestSchema, decode(body, LIMITS.name * 2))
    if (!question.success) throw new FleetError('corrupt', 'invalid ledger-news request')
    const [group, epoch, version] = question.data
    // Hearsay is never signed: the asker may take this node for a voter, or count it as a second member.
    const value = newestKnown(group, 'verified')
    if (value === undefined || !isNewer(value, { epoch, version })) return new Uint8Array()
    const proof = kept.get(group)
    return (proof !== undefined && !isNewer(value, proof.value) && members.isMember(proof.signer) ? proof : sign(value))
      .bytes
  })

  async function ask(peer: NodeId, group: string, known: Position, signal: AbortSignal): Promise<Report | undefined> {
    const answer = await network.request(peer, SERVICE, encode([group, known.epoch, known.version]), {
      signal: timeLimit(REQUEST_TIMEOUT_MS, signal),
      addresses: members.addresses(peer),
    })
    const report = answer.byteLength > 0 ? openNotice(answer) : 'ignore'
    return typeof report === 'string' || report.value.group !== group ? undefined : report
  }

  /** A relayed notice speaks for its signer as well as for the member that passed it on. */
  const claimsOf = (peer: NodeId, { value, signer }: Report): Claim[] =>
    [...new Set([peer, signer])].map(from => ({ from, value }))

  const isNew = (group: string): boolean =>
    init.known(group) === undefined && !registers.lastVoters(group).voters.includes(network.self)

  const credible = (group: string, claims: readonly Claim[], asker: { isNew: boolean; isComplete: boolean }) =>
    credibleClaim(claims, { ...registers.lastVoters(group), ...asker, isAlive: members.isAlive })

  return {
    open: openNotice,
    publish(value) {
      const report = sign(value)
      kept.set(value.group, report)
      network.publish('rollouts', report.bytes)
    },
    keep(report) {
      const before = kept.get(report.value.group)
      if (before === undefined || isNewer(report.value, before.value)) kept.set(report.value.group, report)
    },
    async askNeighbour(known, signal) {
      const peer = random.pick(members.neighbours())
      return peer === undefined ? undefined : ask(peer, known.group, known, signal)
    },
    async discover(group, outer, options) {
      const signal = timeLimit(DISCOVERY_TIMEOUT_MS, outer)
      const known = init.known(group) ?? NO_POSITION
      const asked = new Set([network.self])
      const claims: Claim[] = []
      const follow = (isComplete: boolean): void => {
        const value = credible(group, claims, { isNew: isNew(group), isComplete })
        const { epoch } = registers.lastVoters(group)
        if (value !== undefined) registers.useVotersOf(value, 'hearsay')
        if (registers.lastVoters(group).epoch !== epoch) options?.onFound()
      }
      const askAll = async (peers: readonly NodeId[], asksNamed: boolean): Promise<unknown> =>
        Promise.allSettled(
          peers.map(async peer => {
            if (asked.has(peer)) return
            asked.add(peer)
            const report = await ask(peer, group, known, signal)
            if (report === undefined || !registers.isKnownEra(report.value)) return
            claims.push(...claimsOf(peer, report))
            follow(false)
            const isOpen = asksNamed && report.value.epoch > registers.lastVoters(group).epoch
            if (isOpen) await askAll(report.value.voters.filter(members.isAlive), false)
          }),
        )
      const others = options?.widely === true ? [...someOf(members.alive(group)), ...someOf(members.alive())] : []
      await askAll([...someOf(members.neighbours()), ...others], true)
      follow(!outer.aborted)
    },
    async gather(group, signal) {
      const known = newestKnown(group)
      const answers = await Promise.all(
        members.alive().map(async peer => {
          const report = await ask(peer, group, known ?? NO_POSITION, signal).catch(() => undefined)
          if (report !== undefined && !registers.isKnownEra(report.value)) throw alreadyRecoveredError(group, peer)
          return report === undefined ? [] : claimsOf(peer, report)
        }),
      )
      // The result is shown to an operator, and directs no request of this node.
      return credible(group, answers.flat(), { isNew: true, isComplete: true }) ?? known
    },
    async witness({ first, value }, signal) {
      const { group } = first
      const asked = someOf(members.neighbours())
      const answers = await Promise.allSettled(asked.map(peer => ask(peer, group, value, signal)))
      const proven = answers.flatMap(answer =>
        answer.status === 'fulfilled' && answer.value !== undefined && first.voters.includes(answer.value.signer)
          ? [answer.value.value]
          : [],
      )
      const all: Position[] = [...proven, newestKnown(group) ?? NO_POSITION]
      return {
        position: all.reduce((a, b) => (isNewer(b, a) ? b : a)),
        isComplete: answers.some(({ status }) => status === 'fulfilled') || !(await init.hasHadPeers()),
      }
    },
  }
}
