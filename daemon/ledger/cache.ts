import type { Logger } from 'pino'
import * as z from 'zod'
import {
  check,
  decode,
  encode,
  FleetError,
  fields,
  LIMITS,
  type Millis,
  NOTICE,
  type NodeId,
  type Notice,
  nodeIdOf,
  open,
  type Plan,
  type Random,
  type Statement,
} from '../../protocol/index.ts'
import {
  decodeValue,
  encodeValue,
  isOver,
  type LedgerAction,
  type LedgerValue,
  type ProposerOutcome,
  refersTo,
} from '../../rollout/index.ts'
import { timeLimit } from '../base/time-limit.ts'
import type { Trust } from '../cluster/trust/index.ts'
import type { GossipVerdict, Network } from '../network/index.ts'
import type { LedgerMembers } from './members.ts'
import { alreadyRecoveredError } from './refusal-error.ts'
import { isNewer, type Registers } from './registers.ts'

/**
 * How often a followed ledger is polled, during a rollout and otherwise. During a rollout voters read by quorum. All
 * other polls ask a neighbour, which repairs lost gossip without a connection to a voter.
 */
const ACTIVE_POLL_MS = 5_000
const IDLE_POLL_MS = 60_000
const REQUEST_TIMEOUT_MS = 5_000
/** How many neighbours are asked at once who the voters are. */
const DISCOVERY_FANOUT = 5
/** Timeouts of successive reads from voters that may have been replaced. Neighbours are asked again before each. */
const DISCOVERY_TIMEOUTS_MS = [3_000, 6_000, 12_000, 24_000]
/** How long a proposal waits for neighbours to name the voters. */
const PROPOSAL_DISCOVERY_MS = 1_000
/** How many versions a notice may be ahead of the cached value and still be plausible. */
const MAX_VERSION_JUMP = 10_000
/** An implausible notice may reach every node, so the quorum reads that check it are spread over this time. */
const VERIFY_JITTER_MS = 10_000

/** Request: a group and the asker's position in its ledger. Response: a notice of a newer value, or empty. */
const SERVICE = 'ledger-news'
const requestSchema = z.tuple([fields.label, fields.counter, fields.counter])

/** Reads and writes the ledger of any group, and remembers the last value of each. */
export interface GroupLedgers {
  propose(group: string, action: LedgerAction, signal: AbortSignal): Promise<ProposerOutcome>
  /** A quorum read; null if no majority answers within a minute. Asks neighbours for the voters if they are unknown. */
  read(group: string, signal: AbortSignal): Promise<LedgerValue | null>
  /** The last known value, which may be stale. Undefined until one is known. */
  known(group: string): LedgerValue | undefined
  /** Whether the last known value of the plan's group refers to this plan, now or in its history. */
  isCurrent(plan: Statement<Plan>): boolean
  /** Starts to poll this group's ledger. False if it is polled already. */
  follow(group: string): boolean
}

export interface LedgerCache extends GroupLedgers {
  /** Handles a gossiped notice of a new value. */
  gossip(message: Uint8Array): GossipVerdict
  /**
   * The newest value that this node or any live member has. It is not cached. Throws `refused` if a member has applied
   * a recovery that this node lacks.
   */
  gather(group: string, signal: AbortSignal): Promise<LedgerValue | undefined>
  stop(): void
}

export interface LedgerCacheInit {
  readonly trust: Trust
  readonly network: Network
  readonly registers: Registers
  readonly members: LedgerMembers
  /** Called with each newer value, and with the last value after each poll. */
  readonly onValue: (value: LedgerValue) => void
  readonly now: () => Millis
  readonly random: Random
  readonly log: Logger
}

/** A value's position in the history of its ledger. */
type Position = Pick<LedgerValue, 'epoch' | 'version'>
const NO_POSITION: Position = { epoch: 0, version: 0 }

/** Caches ledger values from this node's own reads and writes, and from peers' notices. */
export function createLedgerCache(init: LedgerCacheInit): LedgerCache {
  const { trust, network, registers, members, now, random, log } = init
  const values = new Map<string, LedgerValue>()
  const timers = new Map<string, NodeJS.Timeout>()
  const stopping = new AbortController()

  /** Groups that need a quorum read, because a peer sent an implausible notice. */
  const unverified = new Set<string>()
  const verifySoon = (group: string): void => {
    if (unverified.has(group)) return
    unverified.add(group)
    if (timers.has(group)) schedule(group)
  }

  const emit = (value: LedgerValue): void => {
    registers.useVotersOf(value)
    init.onValue(value)
  }

  /**
   * Caches a value if it is new, and returns whether it was. `by` is who reported it; undefined means a quorum. Only a
   * known voter is trusted to report a change of voters, or any member could make itself the sole voter.
   */
  const learn = (value: LedgerValue, by?: readonly NodeId[]): boolean => {
    const before = values.get(value.group)
    if (!registers.isKnownEra(value)) return false
    if (before !== undefined) {
      const ahead = value.epoch === before.epoch ? value.version - before.version : undefined
      // A quorum's value replaces a cached one that is implausibly far ahead, which came from a false notice.
      const isCorrection = by === undefined && ahead !== undefined && ahead < -MAX_VERSION_JUMP
      if (!isNewer(value, before) && !isCorrection) return false
      const isKnownEpoch = value.epoch === registers.epochStart(value.group)?.epoch
      const isPlausible =
        ahead === undefined ? isKnownEpoch || by?.some(node => before.voters.includes(node)) : ahead <= MAX_VERSION_JUMP
      if (by !== undefined && isPlausible !== true) {
        verifySoon(value.group)
        return false
      }
    }
    values.set(value.group, value)
    emit(value)
    return true
  }

  const noticeOf = (value: LedgerValue): Uint8Array =>
    trust.sign(NOTICE, {
      group: value.group,
      epoch: value.epoch,
      version: value.version,
      value: encodeValue(value),
    }).bytes

  /** Verifies a notice. Returns a gossip verdict if it is unusable. */
  const openNotice = (
    message: Uint8Array,
  ): { readonly value: LedgerValue; readonly by: readonly NodeId[] } | GossipVerdict => {
    let notice: Statement<Notice>
    let value: LedgerValue
    try {
      notice = open(NOTICE, trust.demand().fleet, message)
      value = decodeValue(notice.body.value)
    } catch {
      return 'reject'
    }
    // An unknown signer may be a new member, so do not penalize the sender. Nodes that know it will relay the notice.
    if (!notice.signers.every(signer => members.isMember(nodeIdOf(signer)))) return 'ignore'
    if (value.group !== notice.body.group || value.epoch !== notice.body.epoch || value.version !== notice.body.version)
      return 'reject'
    // Do not penalize the sender for a future timestamp: this host's clock may be the wrong one.
    return notice.clock > now() + LIMITS.clockSkew ? 'ignore' : { value, by: notice.signers.map(nodeIdOf) }
  }

  const handleNotice = (message: Uint8Array): GossipVerdict => {
    const reported = openNotice(message)
    return typeof reported === 'string' ? reported : learn(reported.value, reported.by) ? 'accept' : 'ignore'
  }

  /** The newest value to offer peers: the cached one, or the first of the epoch that the quorum client uses. */
  const newestKnown = (group: string): LedgerValue | undefined => {
    const value = values.get(group)
    const epochStart = registers.epochStart(group)
    return epochStart === undefined || (value !== undefined && isNewer(value, epochStart)) ? value : epochStart
  }

  network.serve(SERVICE, (_from, body) => {
    const question = check(requestSchema, decode(body, LIMITS.name * 2))
    if (!question.success) throw new FleetError('corrupt', 'invalid ledger-news request')
    const [group, epoch, version] = question.data
    const value = newestKnown(group)
    return value !== undefined && isNewer(value, { epoch, version }) ? noticeOf(value) : new Uint8Array()
  })

  const ask = async (
    peer: NodeId,
    group: string,
    { epoch, version }: Position,
    signal: AbortSignal,
  ): Promise<LedgerValue | undefined> => {
    const answer = await network.request(peer, SERVICE, encode([group, epoch, version]), {
      signal: timeLimit(REQUEST_TIMEOUT_MS, signal, stopping.signal),
      addresses: members.addresses(peer),
    })
    const reported = answer.byteLength > 0 ? openNotice(answer) : 'ignore'
    return typeof reported === 'string' || reported.value.group !== group ? undefined : reported.value
  }

  const askNeighbour = async (value: LedgerValue): Promise<void> => {
    const peer = random.pick(members.neighbours())
    const reported = peer === undefined ? undefined : await ask(peer, value.group, value, stopping.signal)
    if (reported !== undefined) learn(reported, [peer!])
  }

  const someOf = (nodes: readonly NodeId[]): NodeId[] => random.shuffle(nodes).slice(0, DISCOVERY_FANOUT)

  /** Asks peers who the voters are. An answer may be stale, so it only directs requests and is not cached. */
  const discoverVoters = async (
    group: string,
    signal: AbortSignal,
    onFound: () => void = () => {},
    others: readonly NodeId[] = [],
  ): Promise<void> => {
    const known = values.get(group) ?? NO_POSITION
    const asked = [...new Set([...someOf(members.neighbours()), ...others])]
    await Promise.any(
      asked.map(async peer => {
        const reported = await ask(peer, group, known, signal)
        if (reported === undefined || !registers.isKnownEra(reported))
          throw new FleetError('not-found', 'the neighbour has no usable value of this ledger')
        const before = registers.epochStart(group)?.epoch
        registers.useVotersOf(reported)
        if (registers.epochStart(group)?.epoch !== before) onFound()
      }),
    ).catch(error => log.debug({ group, err: error }, 'no neighbour knows the current voters of the group'))
  }

  /**
   * Reads from the last known voters, which may all have been replaced, and restarts the read if a neighbour names
   * newer ones. Both run concurrently, because busy neighbours could use up the whole timeout. After a restart
   * of the whole fleet only the voters know, so later attempts also ask members that are not neighbours.
   */
  const readWithDiscovery = async (group: string, signal: AbortSignal): Promise<LedgerValue | null> => {
    for (const [attempt, timeoutMs] of DISCOVERY_TIMEOUTS_MS.entries()) {
      if (signal.aborted) break
      const found = new AbortController()
      const others = attempt === 0 ? [] : [...someOf(members.alive(group)), ...someOf(members.alive())]
      void discoverVoters(group, signal, () => found.abort(), others)
      const value = await registers.read(group, timeLimit(timeoutMs, signal, found.signal))
      if (value !== null) return value
    }
    return null
  }

  const read = async (group: string, signal: AbortSignal): Promise<LedgerValue | null> => {
    const needsDiscovery =
      unverified.delete(group) || values.get(group) === undefined || !registers.isMajorityAlive(group)
    const value = await (needsDiscovery ? readWithDiscovery(group, signal) : registers.read(group, signal))
    if (value !== null) learn(value)
    // The voters may have been replaced. Find out for the next read.
    else void discoverVoters(group, stopping.signal)
    return value
  }

  /** Gossips a newer value that the read finds, since its writer may have crashed before doing so. */
  const readAndGossip = async (group: string, signal: AbortSignal): Promise<void> => {
    const before = values.get(group)
    const value = await read(group, signal)
    if (value !== null && value !== before && value === values.get(group)) network.publish('rollouts', noticeOf(value))
  }

  const schedule = (group: string): void => {
    if (stopping.signal.aborted) return
    const value = values.get(group)
    // A local plan grants no permits and may wait months for absent hosts, so it is polled as idle.
    const quiet = value !== undefined && (value.local || isOver(value.phase))
    const every = quiet ? IDLE_POLL_MS : ACTIVE_POLL_MS
    const wait =
      value === undefined
        ? random.int(1_000)
        : unverified.has(group)
          ? random.int(VERIFY_JITTER_MS)
          : every / 2 + random.int(every)
    clearTimeout(timers.get(group))
    timers.set(
      group,
      setTimeout(() => {
        // While no value is known, use a short timeout so that discovery is repeated soon.
        const signal = value === undefined ? timeLimit(IDLE_POLL_MS / 4, stopping.signal) : stopping.signal
        const polled: Promise<unknown> =
          value === undefined || unverified.has(group)
            ? read(group, signal)
            : quiet || !value.voters.includes(network.self)
              ? askNeighbour(value)
              : readAndGossip(group, signal)
        polled
          .catch(error => log.debug({ group, err: error }, 'failed to poll the ledger'))
          .finally(() => {
            // Repeat the value: a permit holder may have been busy last time, or a successor host may have taken over.
            const last = values.get(group)
            if (last !== undefined) emit(last)
            schedule(group)
          })
      }, wait),
    )
  }

  // A new voter must follow the ledger even if the notice of the change never arrives.
  registers.onInstalled(({ group, epoch }) => {
    if ((values.get(group)?.epoch ?? 0) >= epoch) return
    verifySoon(group)
    if (!timers.has(group)) schedule(group)
  })

  return {
    known: group => values.get(group),
    isCurrent: ({ id, body }) => values.has(body.group) && refersTo(values.get(body.group)!, id),
    read,
    async propose(group, action, signal) {
      const began = now()
      if (values.get(group) === undefined) await discoverVoters(group, timeLimit(PROPOSAL_DISCOVERY_MS, signal))
      const answer = await registers.propose(group, action, signal)
      log.debug(
        {
          group,
          action: action.type,
          outcome: answer.type,
          reason: answer.type === 'no-quorum' ? answer.reason : '',
          took: now() - began,
        },
        'ledger proposal finished',
      )
      if (answer.type === 'no-quorum') {
        void discoverVoters(group, stopping.signal)
        return answer
      }
      if (learn(answer.value) && answer.type === 'committed') network.publish('rollouts', noticeOf(answer.value))
      if (timers.has(group)) schedule(group)
      return answer
    },
    gossip: handleNotice,
    async gather(group, signal) {
      const known = newestKnown(group)
      const asked = members.alive()
      const answers = await Promise.all(
        asked.map(async peer => {
          const reported = await ask(peer, group, known ?? NO_POSITION, signal).catch(() => undefined)
          if (reported !== undefined && !registers.isKnownEra(reported)) throw alreadyRecoveredError(group, peer)
          return reported
        }),
      )
      return answers.reduce(
        (newest, value) => (value === undefined || (newest !== undefined && !isNewer(value, newest)) ? newest : value),
        known,
      )
    },
    follow(group) {
      if (timers.has(group)) return false
      schedule(group)
      return true
    },
    stop() {
      stopping.abort()
      for (const timer of timers.values()) clearTimeout(timer)
    },
  }
}
