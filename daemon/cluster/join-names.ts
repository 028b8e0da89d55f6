import { setMaxListeners } from 'node:events'
import type { Logger } from 'pino'
import type { MemberSnapshot } from '../../membership/index.ts'
import type { Address, Millis, NodeId, Random } from '../../protocol/index.ts'
import { pause } from '../base/time-limit.ts'
import type { Network } from '../network/index.ts'

/** The wait between lookups of a name doubles from the first to the last, and starts over when its records change. */
const FIRST_WAIT_MS = 1_000
const LAST_WAIT_MS = 30_000
const MAX_NAMES = 64
/** A name with more unknown records than this has a different sample of them dialled in each round. */
const MAX_DIALS_PER_ROUND = 16
/** A record at which a member answered without advertising it, as through NAT, is left alone for this long. */
const ANSWER_VALID_MS = 10 * 60_000

export interface JoinNamesInit {
  readonly network: Pick<Network, 'resolve' | 'connect'>
  readonly members: () => readonly Pick<MemberSnapshot, 'id' | 'status' | 'addresses'>[]
  readonly now: () => Millis
  readonly random: Random
  readonly log: Logger
}

export interface JoinNames {
  /** Follows those of the addresses that are DNS names, until `stop`. */
  follow(addresses: readonly Address[]): void
  stop(): void
}

/**
 * Keeps resolving the names that this node was told to join, and dials every record at which it knows no live member.
 * Membership is content with the first record that answers, which leaves islands when DNS lags behind the hosts.
 */
export function createJoinNames(init: JoinNamesInit): JoinNames {
  const followed = new Map<Address, AbortController>()
  let stopped = false
  return {
    follow(addresses) {
      for (const name of addresses.filter(address => address.startsWith('/dns'))) {
        if (stopped || followed.has(name) || followed.size >= MAX_NAMES) continue
        const stopping = new AbortController()
        // Each dial of a round listens to the signal.
        setMaxListeners(4 * MAX_DIALS_PER_ROUND, stopping.signal)
        followed.set(name, stopping)
        void followName(init, name, stopping.signal)
      }
    },
    stop() {
      stopped = true
      for (const stopping of followed.values()) stopping.abort()
    },
  }
}

type Answers = Map<Address, { readonly peer: NodeId; readonly at: Millis }>

async function followName(init: JoinNamesInit, name: Address, signal: AbortSignal): Promise<void> {
  const answers: Answers = new Map()
  const dialling = new Set<Address>()
  let waitMs = FIRST_WAIT_MS
  let seen: readonly Address[] = []
  let lastFailure: string | undefined
  for (;;) {
    await pause(waitMs / 2 + init.random.int(waitMs / 2), signal)
    if (signal.aborted) return
    waitMs = Math.min(LAST_WAIT_MS, 2 * waitMs)
    try {
      const records = await init.network.resolve(name)
      if (signal.aborted) return
      const unknown = unknownRecords(init, records, answers)
      if (unknown.some(record => !seen.includes(record))) waitMs = FIRST_WAIT_MS
      seen = records
      lastFailure = undefined
      const due = init.random.shuffle(unknown.filter(record => !dialling.has(record)))
      // A stale record takes seconds to time out, which must not delay the next lookup.
      for (const record of due.slice(0, MAX_DIALS_PER_ROUND - dialling.size)) {
        dialling.add(record)
        void dialRecord(init, record, answers, signal).finally(() => dialling.delete(record))
      }
    } catch (error) {
      const { message } = error as Error
      if (message !== lastFailure && !signal.aborted)
        init.log.warn({ name }, `join by name will be retried: ${message}`)
      lastFailure = message
    }
  }
}

/** The records that do not lead to a live member, as far as this node knows. Also drops expired answers. */
function unknownRecords(init: JoinNamesInit, records: readonly Address[], answers: Answers): readonly Address[] {
  const alive = init.members().filter(({ status }) => status === 'alive')
  const ids = new Set(alive.map(({ id }) => id))
  for (const [record, { peer, at }] of answers)
    if (init.now() - at > ANSWER_VALID_MS || !ids.has(peer)) answers.delete(record)
  const advertised = new Set(alive.flatMap(({ addresses }) => addresses))
  return records.filter(record => !advertised.has(record) && !answers.has(record))
}

async function dialRecord(init: JoinNamesInit, record: Address, answers: Answers, signal: AbortSignal): Promise<void> {
  try {
    answers.set(record, { peer: await init.network.connect(undefined, [record], signal), at: init.now() })
  } catch (error) {
    if (!signal.aborted)
      init.log.debug({ record }, `failed to dial a record of a join name: ${(error as Error).message}`)
  }
}
