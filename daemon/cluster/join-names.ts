import { setMaxListeners } from 'node:events'
import type { Logger } from 'pino'
import type { MemberSnapshot } from '../../membership/index.ts'
import { type Address, backoffMs, type Millis, type NodeId, type Random } from '../../protocol/index.ts'
import { pause } from '../base/time-limit.ts'
import type { Network } from '../network/index.ts'

/** The bounds of the exponential backoff between DNS lookups of a `--join` name. New DNS records reset the backoff. */
const WAIT_MS = { first: 1_000, last: 30_000 }
const MAX_NAMES = 64
/** The maximum number of addresses dialled per DNS lookup. If there are more, each round dials a random sample. */
const MAX_DIALS_PER_ROUND = 16
/**
 * After a member answers at an address that it does not advertise, as happens behind NAT, that address is not dialled
 * again for this long.
 */
const ANSWER_VALID_MS = 10 * 60_000

export interface JoinNamesInit {
  readonly network: Pick<Network, 'resolve' | 'connect'>
  readonly members: () => readonly Pick<MemberSnapshot, 'id' | 'status' | 'addresses'>[]
  /** Whether to make no lookups for now, as on a metered host that has its link. */
  readonly isResting?: () => boolean
  readonly now: () => Millis
  readonly random: Random
  readonly log: Logger
}

export interface JoinNames {
  /** Keeps resolving and dialling the DNS names among `addresses` until `stop` is called. */
  follow(addresses: readonly Address[]): void
  stop(): void
}

/**
 * Keeps resolving the DNS names that this node was told to join, and dials every address that has no known live member.
 * The membership layer stops at the first address that answers, which can leave the fleet partitioned when DNS updates
 * lag.
 */
export function createJoinNames(init: JoinNamesInit): JoinNames {
  const followed = new Map<Address, AbortController>()
  let stopped = false
  return {
    follow(addresses) {
      for (const name of addresses.filter(address => address.startsWith('/dns'))) {
        if (stopped || followed.has(name) || followed.size >= MAX_NAMES) continue
        const stopping = new AbortController()
        // Raise the listener limit, because every concurrent dial listens to this signal.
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
  let lookups = 0
  let seen: readonly Address[] = []
  let lastFailure: string | undefined
  for (;;) {
    const waitMs = backoffMs(WAIT_MS, lookups++)
    await pause(waitMs / 2 + init.random.int(waitMs / 2), signal)
    if (signal.aborted) return
    if (init.isResting?.()) continue
    try {
      const records = await init.network.resolve(name)
      if (signal.aborted) return
      const unknown = unknownRecords(init, records, answers)
      if (unknown.some(record => !seen.includes(record))) lookups = 0
      seen = records
      lastFailure = undefined
      const due = init.random.shuffle(unknown.filter(record => !dialling.has(record)))
      // Dial in the background: a stale address takes seconds to time out, which must not delay the next lookup.
      for (const record of due.slice(0, MAX_DIALS_PER_ROUND - dialling.size)) {
        dialling.add(record)
        void dialRecord(init, record, answers, signal).finally(() => dialling.delete(record))
      }
    } catch (error) {
      const { message } = error as Error
      if (message !== lastFailure && !signal.aborted)
        init.log.warn({ name }, `failed to join by DNS name, will retry: ${message}`)
      lastFailure = message
    }
  }
}

/** Returns the DNS records that are not known to belong to a live member. Also drops expired entries from `answers`. */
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
      init.log.debug({ record }, `failed to dial an address resolved from a DNS join name: ${(error as Error).message}`)
  }
}
