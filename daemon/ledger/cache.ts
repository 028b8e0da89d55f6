import type { Logger } from 'pino'
import type { Millis, Plan, Random, Statement } from '../../protocol/index.ts'
import {
  isNewer,
  isOver,
  isTrustedNotice,
  type LedgerAction,
  type LedgerValue,
  MAX_VERSION_JUMP,
  type ProposerOutcome,
  refersTo,
} from '../../rollout/index.ts'
import { timeLimit } from '../base/time-limit.ts'
import type { GossipVerdict, Network } from '../network/index.ts'
import type { LedgerMembers } from './members.ts'
import type { LedgerNews, Report } from './news.ts'
import type { Registers } from './registers.ts'

/**
 * How often a followed ledger is polled, during a rollout and otherwise. During a rollout voters read by quorum. All
 * other polls ask a neighbour, which repairs lost gossip without a connection to a voter.
 */
const ACTIVE_POLL_MS = 5_000
const IDLE_POLL_MS = 60_000
/** Timeouts of successive reads from voters that may have been replaced. Neighbours are asked again before each. */
const DISCOVERY_TIMEOUTS_MS = [3_000, 6_000, 12_000, 24_000]
/** How long a proposal waits for neighbours to name the voters. */
const PROPOSAL_DISCOVERY_MS = 1_000
/** A doubtful notice may reach every node, so the quorum reads that check it are spread over this time. */
const VERIFY_JITTER_MS = 10_000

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
  /** Caches a value that this node has from a quorum, and gossips it if it is new. */
  announce(value: LedgerValue): void
  /** Follows the group, and has its next poll soon and by quorum. */
  verifySoon(group: string): void
  stop(): void
}

export interface LedgerCacheInit {
  readonly network: Pick<Network, 'self'>
  readonly news: LedgerNews
  readonly registers: Registers
  readonly members: LedgerMembers
  /** Called with each newer value, and with the last value after each poll. */
  readonly onValue: (value: LedgerValue) => void
  readonly now: () => Millis
  readonly random: Random
  readonly log: Logger
}

/** Caches ledger values from this node's own reads and writes, and from voters' notices. */
export function createLedgerCache(init: LedgerCacheInit): LedgerCache {
  const { network, registers, members, news, now, random, log } = init
  const values = new Map<string, LedgerValue>()
  const timers = new Map<string, NodeJS.Timeout>()
  const stopping = new AbortController()

  /** Groups that need a quorum read, because a peer sent a doubtful notice. */
  const unverified = new Set<string>()
  const verifySoon = (group: string): void => {
    if (unverified.has(group)) return
    unverified.add(group)
    schedule(group)
  }

  const emit = (value: LedgerValue): void => {
    registers.useVotersOf(value)
    init.onValue(value)
  }

  /** Caches a committed value if it is new, and returns whether it was. */
  const learn = (value: LedgerValue): boolean => {
    const before = values.get(value.group)
    if (!registers.isKnownEra(value)) return false
    // A quorum's value replaces a cached one that is implausibly far ahead, which came from a false notice.
    const isCorrection = value.epoch === before?.epoch && before.version - value.version > MAX_VERSION_JUMP
    if (before !== undefined && !isNewer(value, before) && !isCorrection) return false
    values.set(value.group, value)
    emit(value)
    return true
  }

  const isTrusted = ({ value, signer }: Report): boolean => {
    const { voters, epoch } = registers.lastVoters(value.group)
    const context = { voters, epoch, cached: values.get(value.group), isOldRelease: members.isOldRelease }
    return isTrustedNotice({ from: signer, value }, context)
  }

  /** Returns whether to pass the notice on. */
  const hear = (report: Report): boolean => {
    const { value } = report
    const { group } = value
    if (!members.isGroup(group) || !registers.isKnownEra(value)) return false
    const before = values.get(group)
    if (isTrusted(report)) {
      news.keep(report)
      return (before === undefined || isNewer(value, before)) && learn(value)
    }
    if (before !== undefined && !isNewer(value, before)) return false
    // A node that does not follow the group has lost track of its voters. It leaves the judgement to those that do.
    if (timers.has(group)) verifySoon(group)
    else values.delete(group)
    return !timers.has(group)
  }

  const announce = (value: LedgerValue): void => {
    if (learn(value)) news.publish(value)
  }

  const discoverSoon = (group: string): void => void news.discover(group, stopping.signal)

  /**
   * Reads from the last known voters, which may all have been replaced, and restarts the read if neighbours name newer
   * ones. Both run concurrently, because busy neighbours could use up the whole timeout. After a restart of the whole
   * fleet only the voters know, so later attempts also ask members that are not neighbours.
   */
  const readWithDiscovery = async (group: string, signal: AbortSignal): Promise<LedgerValue | null> => {
    for (const [attempt, timeoutMs] of DISCOVERY_TIMEOUTS_MS.entries()) {
      if (signal.aborted) break
      const found = new AbortController()
      const discovery = news.discover(group, signal, { widely: attempt > 0, onFound: () => found.abort() })
      const value = await registers.read(group, timeLimit(timeoutMs, signal, found.signal))
      if (value !== null) return value
      if (!found.signal.aborted) await discovery
    }
    return null
  }

  const read = async (group: string, signal: AbortSignal): Promise<LedgerValue | null> => {
    const needsDiscovery =
      unverified.delete(group) || values.get(group) === undefined || !registers.isMajorityAlive(group)
    const value = await (needsDiscovery ? readWithDiscovery(group, signal) : registers.read(group, signal))
    // The voters may have been replaced. Find out for the next read.
    if (value === null) discoverSoon(group)
    // A voter gossips what is new to it, since the writer may have crashed before doing so.
    else if (value.voters.includes(network.self) && values.has(group)) announce(value)
    else learn(value)
    return value
  }

  const askNeighbour = async (known: LedgerValue): Promise<void> => {
    const report = await news.askNeighbour(known, stopping.signal)
    if (report !== undefined) hear(report)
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
              : read(group, signal)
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

  return {
    known: group => values.get(group),
    isCurrent: ({ id, body }) => values.has(body.group) && refersTo(values.get(body.group)!, id),
    read,
    async propose(group, action, signal) {
      const began = now()
      if (values.get(group) === undefined) await news.discover(group, timeLimit(PROPOSAL_DISCOVERY_MS, signal))
      const mayHaveWritten = registers.lastVoters(group).voters.includes(network.self)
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
        discoverSoon(group)
        return answer
      }
      // A newer voter gossips what it commits for others. Anything else may have been written from here.
      const wasWrittenHere =
        answer.type === 'committed' && (mayHaveWritten || answer.value.voters.some(members.isOldRelease))
      if (wasWrittenHere) announce(answer.value)
      else learn(answer.value)
      if (timers.has(group)) schedule(group)
      return answer
    },
    gossip(message) {
      const report = news.open(message)
      return typeof report === 'string' ? report : hear(report) ? 'accept' : 'ignore'
    },
    announce,
    verifySoon,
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
