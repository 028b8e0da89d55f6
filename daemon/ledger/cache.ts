import type { Logger } from 'pino'
import * as z from 'zod'
import {
  type Address,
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
import { type Action, decodeValue, encodeValue, isOver, type LedgerValue } from '../../rollout/index.ts'
import { timeLimit } from '../base/time-limit.ts'
import type { Trust } from '../cluster/trust/index.ts'
import type { Network, Verdict } from '../network/index.ts'
import type { LedgerAccess, Proposal } from './access.ts'
import { recoveredAlready } from './recovery.ts'

/**
 * How often a node looks for news of its group's ledger although nobody told it any, while a generation is active and otherwise. A voter reads by
 * quorum while one is; all others ask a neighbour: what gossip lost comes to light so, without a connection to any voter.
 */
const ACTIVE_EVERY = 5_000
const QUIET_EVERY = 60_000
const ASK_TIMEOUT = 5_000
/** How many neighbours are asked at once where the voters are, while nothing is known of a ledger. */
const ASKED = 5
/** How long voters of whom nothing is known are waited for before neighbours are asked again: they may be gone long since. After the last it is said that nobody answers. */
const LOOKS = [3_000, 6_000, 12_000, 24_000]
/** How long a proposal waits for what neighbours say of where the voters are. Milliseconds. */
const BRIEFLY = 1_000
/** A neighbour is told what is known here and answers with a notice of something newer, or with nothing. What it has on disk as a voter counts too. */
const SERVICE = 'ledger-news'
const questionSchema = z.tuple([fields.label, fields.counter, fields.counter])

export interface Groups {
  /** The last known value; undefined until something was heard. */
  known(group: string): LedgerValue | undefined
  /** Whether the ledger of its group is known to go by this plan. */
  isGoneBy(plan: Statement<Plan>): boolean
  /** Reads by quorum and takes note; null where nobody answers for a minute. Where nothing is known yet, neighbours are asked meanwhile where the voters are. */
  read(group: string, signal: AbortSignal): Promise<LedgerValue | null>
  propose(group: string, action: Action, signal: AbortSignal): Promise<Proposal>
  /** Takes a gossiped notice. */
  gossip(message: Uint8Array): Verdict
  /** The newest that this node knows of a ledger, or any member that is alive; nothing is taken note of. Throws `refused` where one goes by a recovery that this node has not heard of. */
  gather(group: string, signal: AbortSignal): Promise<LedgerValue | undefined>
  /** The ledger of this group is read from time to time, and told about. True where it was not before. */
  follow(group: string): boolean
  stop(): void
}

export interface GroupsInit {
  readonly trust: Trust
  readonly network: Network
  readonly access: (group: string) => LedgerAccess
  /** Whether a value may be taken note of: what follows a recovery only by whoever has the operator's word of it on disk. */
  readonly isOfEra: (value: LedgerValue) => boolean
  /** Tells `access` where to look for the voters, and what it goes by (`Ledgers`). */
  readonly believe: (value: LedgerValue) => void
  readonly believed: (group: string) => LedgerValue | undefined
  readonly members: () => {
    knows: (node: NodeId) => boolean
    links: readonly NodeId[]
    alive: readonly NodeId[]
  }
  readonly addresses: (node: NodeId) => readonly Address[]
  /** Of each newer value, and from time to time of the last one. */
  readonly onValue: (value: LedgerValue) => void
  readonly now: () => Millis
  readonly random: Random
  readonly log: Logger
}

/** How much newer than what is known of a ledger a value may be that somebody tells of it: in between nobody writes so often. */
const MAX_LEAP = 10_000

/** Over how long those who have heard what they cannot believe ask the voters: it may be everybody. Milliseconds. */
const DOUBTED = 10_000

/** Where a value stands in the history of its ledger. */
type Position = Pick<LedgerValue, 'epoch' | 'version'>
const NOWHERE: Position = { epoch: 0, version: 0 }

/** What this node knows of the ledgers: from its own reads and writes, and from what others tell. */
export function createGroups(init: GroupsInit): Groups {
  const { trust, network, now, random, log } = init
  const values = new Map<string, LedgerValue>()
  const timers = new Map<string, NodeJS.Timeout>()
  const stopping = new AbortController()

  /** Ledgers of which something was told that only their voters can tell. */
  const doubted = new Set<string>()
  const doubt = (group: string): void => {
    if (doubted.has(group)) return
    doubted.add(group)
    if (timers.has(group)) schedule(group)
  }

  /**
   * Takes a value unless a newer one is known. True when it was news. `by`: who says so; a quorum where it is left out. Any member may say anything: that the voters are others
   * counts from one of the voters that are known, or a single host could have everybody ask it alone.
   */
  const learn = (value: LedgerValue, by?: readonly NodeId[]): boolean => {
    const before = values.get(value.group)
    if (!init.isOfEra(value)) return false
    if (before !== undefined) {
      const ahead = value.epoch === before.epoch ? value.version - before.version : undefined
      // What was told before, and was none of it, gives way to what a quorum says.
      const isMended = by === undefined && ahead !== undefined && ahead < -MAX_LEAP
      if (!newer(value, before) && !isMended) return false
      const isKnown = value.epoch === init.believed(value.group)?.epoch
      const isLikely =
        ahead === undefined ? isKnown || by?.some(node => before.voters.includes(node)) : ahead <= MAX_LEAP
      if (by !== undefined && isLikely !== true) {
        doubt(value.group)
        return false
      }
    }
    values.set(value.group, value)
    init.onValue(value)
    return true
  }

  const noticeOf = (value: LedgerValue): Uint8Array =>
    trust.sign(NOTICE, {
      group: value.group,
      epoch: value.epoch,
      version: value.version,
      value: encodeValue(value),
    }).bytes

  /** What a notice says; a verdict where it counts for nothing. */
  const opened = (message: Uint8Array): { readonly value: LedgerValue; readonly by: readonly NodeId[] } | Verdict => {
    let notice: Statement<Notice>
    let value: LedgerValue
    try {
      notice = open(NOTICE, trust.demand().fleet, message)
      value = decodeValue(notice.body.value)
    } catch {
      return 'reject'
    }
    // A member that we have not met yet may well be one; what it says spreads through those who know it.
    if (!notice.signers.every(signer => init.members().knows(nodeIdOf(signer)))) return 'ignore'
    if (value.group !== notice.body.group || value.epoch !== notice.body.epoch || value.version !== notice.body.version)
      return 'reject'
    // It costs its sender nothing: it may be this host's clock that is wrong.
    return notice.clock > now() + LIMITS.clockSkew ? 'ignore' : { value, by: notice.signers.map(nodeIdOf) }
  }

  /** Takes a notice that somebody sent. */
  const hear = (message: Uint8Array): Verdict => {
    const said = opened(message)
    return typeof said === 'string' ? said : learn(said.value, said.by) ? 'accept' : 'ignore'
  }

  /** The newest that can be told of a ledger. */
  const held = (group: string): LedgerValue | undefined => {
    const value = values.get(group)
    const believed = init.believed(group)
    return believed === undefined || (value !== undefined && newer(value, believed)) ? value : believed
  }

  network.serve(SERVICE, (_from, body) => {
    const question = check(questionSchema, decode(body, LIMITS.name * 2))
    if (!question.success) throw new FleetError('corrupt', 'not a question for news of a ledger')
    const [group, epoch, version] = question.data
    const value = held(group)
    return value !== undefined && newer(value, { epoch, version }) ? noticeOf(value) : new Uint8Array()
  })

  const ask = async (
    peer: NodeId,
    group: string,
    { epoch, version }: Position,
    signal: AbortSignal,
  ): Promise<LedgerValue | undefined> => {
    const answer = await network.request(peer, SERVICE, encode([group, epoch, version]), {
      signal: timeLimit(ASK_TIMEOUT, signal, stopping.signal),
      addresses: init.addresses(peer),
    })
    const said = answer.byteLength > 0 ? opened(answer) : 'ignore'
    return typeof said === 'string' || said.value.group !== group ? undefined : said.value
  }

  const askNeighbour = async (value: LedgerValue): Promise<void> => {
    const peer = random.pick(init.members().links)
    const said = peer === undefined ? undefined : await ask(peer, value.group, value, stopping.signal)
    if (said !== undefined) learn(said, [peer!])
  }

  /** Asks neighbours where the voters are, until one knows. What it says is only where to look: it may be old, and it is not what a quorum says. */
  const lookAround = async (group: string, signal: AbortSignal, onFound: () => void = () => {}): Promise<void> => {
    const known = values.get(group) ?? NOWHERE
    const asked = random.shuffle(init.members().links).slice(0, ASKED)
    await Promise.any(
      asked.map(async peer => {
        const said = await ask(peer, group, known, signal)
        if (said === undefined || !init.isOfEra(said))
          throw new FleetError('not-found', 'it knows nothing of that ledger')
        const before = init.believed(group)?.epoch
        init.believe(said)
        if (init.believed(group)?.epoch !== before) onFound()
      }),
    ).catch(error => log.debug({ group, err: error }, 'no neighbour knows where the voters are'))
  }

  /**
   * Reads the voters that are known from this disk or by policy, who may have been replaced, all of them: meanwhile neighbours are asked where others are, and whoever is found is read
   * in their place. Not one after the other: neighbours that are too busy to answer would take all the time there is.
   */
  const find = async (group: string, signal: AbortSignal): Promise<LedgerValue | null> => {
    for (const patience of LOOKS) {
      if (signal.aborted) break
      const found = new AbortController()
      void lookAround(group, signal, () => found.abort())
      const value = await init.access(group).read(timeLimit(patience, signal, found.signal))
      if (value !== null) return value
    }
    return null
  }

  const read = async (group: string, signal: AbortSignal): Promise<LedgerValue | null> => {
    const isLost = doubted.delete(group) || values.get(group) === undefined
    const value = await (isLost ? find(group, signal) : init.access(group).read(signal))
    if (value !== null) learn(value)
    // Those that were asked may have been replaced: for the next time.
    else void lookAround(group, stopping.signal)
    return value
  }

  /** Whoever wrote the newest value may have ended before it told anybody. */
  const readForAll = async (group: string, signal: AbortSignal): Promise<void> => {
    const before = values.get(group)
    const value = await read(group, signal)
    if (value !== null && value !== before && value === values.get(group)) network.publish('rollouts', noticeOf(value))
  }

  const schedule = (group: string): void => {
    if (stopping.signal.aborted) return
    const value = values.get(group)
    // Of one that is left to each node nothing is granted, and it may wait for months for who is away.
    const quiet = value !== undefined && (value.local || isOver(value.phase))
    const every = quiet ? QUIET_EVERY : ACTIVE_EVERY
    const wait =
      value === undefined ? random.int(1_000) : doubted.has(group) ? random.int(DOUBTED) : every / 2 + random.int(every)
    clearTimeout(timers.get(group))
    timers.set(
      group,
      setTimeout(() => {
        // Where nothing is known it is looked around again soon.
        const signal = value === undefined ? timeLimit(QUIET_EVERY / 4, stopping.signal) : stopping.signal
        const looked: Promise<unknown> =
          value === undefined || doubted.has(group)
            ? read(group, signal)
            : quiet || !value.voters.includes(network.self)
              ? askNeighbour(value)
              : readForAll(group, signal)
        looked
          .catch(error => log.debug({ group, err: error }, 'no news of the ledger could be had'))
          .finally(() => {
            // Whose permit it is may have been busy when it was told, a host may have taken another's place since, and nothing else may ever change.
            const last = values.get(group)
            if (last !== undefined) init.onValue(last)
            schedule(group)
          })
      }, wait),
    )
  }

  return {
    known: group => values.get(group),
    isGoneBy: ({ id, body }) => values.get(body.group)?.plan === id,
    read,
    async propose(group, action, signal) {
      const began = now()
      if (values.get(group) === undefined) await lookAround(group, timeLimit(BRIEFLY, signal))
      const answer = await init.access(group).propose(action, signal)
      log.debug(
        {
          group,
          action: action.type,
          outcome: answer.type,
          reason: answer.type === 'no-quorum' ? answer.reason : '',
          took: now() - began,
        },
        'a proposal to the ledger',
      )
      if (answer.type === 'no-quorum') {
        void lookAround(group, stopping.signal)
        return answer
      }
      if (learn(answer.value) && answer.type === 'committed') network.publish('rollouts', noticeOf(answer.value))
      if (timers.has(group)) schedule(group)
      return answer
    },
    gossip: hear,
    async gather(group, signal) {
      const known = held(group)
      const asked = init.members().alive
      const answers = await Promise.all(
        asked.map(async peer => {
          const said = await ask(peer, group, known ?? NOWHERE, signal).catch(() => undefined)
          if (said !== undefined && !init.isOfEra(said)) throw recoveredAlready(group, peer)
          return said
        }),
      )
      return answers.reduce(
        (newest, value) => (value === undefined || (newest !== undefined && !newer(value, newest)) ? newest : value),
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

function newer(a: Position, b: Position): boolean {
  return a.epoch !== b.epoch ? a.epoch > b.epoch : a.version > b.version
}
