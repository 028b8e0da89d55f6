import * as z from 'zod'
import {
  type ConsentView,
  type Digest,
  decode,
  encode,
  FleetError,
  fields,
  isProtected,
  LIMITS,
  type Millis,
  millis,
  type Policy,
} from '../../protocol/index.ts'
import type { Consent } from '../../rollout/index.ts'
import type { DataDir } from '../base/state/index.ts'
import type { Noting } from '../cluster/audit/index.ts'

const FILE = 'consent'
/** The longest that a consent is good for. */
const LONGEST = 31 * 86_400_000

const consentSchema: z.ZodType<ConsentView> = z.object({
  until: fields.time,
  plan: fields.digest.nullable(),
  reason: z.string(),
  by: z.string(),
})

/** The operators' leave for rollouts to replace this host, which it needs where its group is protected. */
export interface Consents {
  /** What its layers go by; null where none is needed. */
  current(): Consent | null
  /** Null: nobody has given any, or its time is over. */
  report(): ConsentView | null
  /** Resolves once it is on disk. Throws `refused` for a time that is over or too far. */
  give(until: Millis, reason: string, by: string): Promise<void>
  /** A layer goes by it for this plan: from now on it is good for no other. On disk when it resolves. */
  use(plan: Digest): Promise<void>
  /** What it was used for is done: the next one needs another. On disk when it resolves. */
  end(): Promise<void>
}

/** Throws `corrupt` where what is on disk cannot be read. */
export async function createConsents(init: {
  readonly name: string
  /** Undefined while the daemon belongs to no fleet. */
  readonly policy: () => Policy | undefined
  readonly group: () => string
  readonly store: Pick<DataDir, 'readFile' | 'writeDurably'>
  /** `current` says something else now. */
  readonly onChange: () => void
  readonly note: Noting
  readonly now: () => Millis
}): Promise<Consents> {
  const { store, now } = init
  const bytes = await store.readFile(FILE)
  let given = bytes === undefined ? undefined : consentSchema.parse(decode(bytes, LIMITS.record))
  const ask = `fleetctl node consent ${init.name}`

  const save = async (next: ConsentView): Promise<void> => {
    await store.writeDurably(FILE, encode(next))
    given = next
    init.onChange()
  }
  return {
    current() {
      const policy = init.policy()
      if (policy === undefined || !isProtected(policy, init.group())) return null
      return { until: given?.until ?? millis(0), plan: given?.plan ?? null, ask }
    },
    report: () => (given === undefined || given.until <= now() ? null : given),
    async give(until, reason, by) {
      if (until <= now()) throw new FleetError('refused', 'the time of this consent is over already')
      if (until - now() > LONGEST) throw new FleetError('refused', 'a consent is good for 31 days at most')
      await save({ until, plan: null, reason, by })
      const text = `a rollout may replace this host until ${new Date(until).toISOString()}${reason === '' ? '' : `: ${reason}`}`
      init.note({ kind: 'consent', subject: 'host', by, text, detail: { until: `${until}` } })
    },
    async use(plan) {
      if (given !== undefined && given.plan === null && given.until > now()) await save({ ...given, plan })
    },
    async end() {
      if (given !== undefined && given.plan !== null && given.until > now()) await save({ ...given, until: now() })
    },
  }
}
