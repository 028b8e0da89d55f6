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
} from '../../../protocol/index.ts'
import type { Consent } from '../../../rollout/index.ts'
import { createSerialQueue } from '../../base/serial-queue.ts'
import type { NodeContext } from '../../cluster/node-context.ts'

const FILE = 'consent'
const MAX_CONSENT_MS = 31 * 86_400_000

const consentSchema: z.ZodType<ConsentView> = z.object({
  until: fields.time,
  plan: fields.digest.nullable(),
  reason: z.string(),
  by: z.string(),
})

/** Stores the operators' consent for a rollout to update this host. Consent is required in a protected group. */
export interface Consents {
  /** Returns the consent as input for the replacement state machines. Null if no consent is needed. */
  current(): Consent | null
  /** Throws `refused` if consent is needed, and there is none that is unused or that `plan` has used. */
  demand(plan?: Digest): void
  /** Returns the operator's consent to update this host, for display. Null if none was given or it has expired. */
  report(): ConsentView | null
  /** Durably stores a consent. Throws `refused` if `until` is in the past or too far ahead. */
  give(until: Millis, reason: string, by: string): Promise<void>
  /**
   * Durably ties the operators' consent to update this host to one plan, if the consent is still unused. An update
   * under any other plan is then cancelled before it drains the host.
   */
  use(plan: Digest): Promise<void>
  /** Ends the operator's consent to update this host, if a plan has used it. Resolves once the change is on disk. */
  end(): Promise<void>
}

/**
 * Loads from disk the operators' consent to update this host, which a protected group requires. Throws `corrupt` if the
 * file cannot be read. `onChange` is called when the result of `current` has changed.
 */
export async function createConsents(node: NodeContext, hostName: string, onChange: () => void): Promise<Consents> {
  const { dataDir, trust, labels, audit, latest: now } = node
  const bytes = await dataDir.readFile(FILE)
  let given = bytes === undefined ? undefined : consentSchema.parse(decode(bytes, LIMITS.record))
  const ask = `fleetctl node consent ${hostName}`
  // Serialize changes, because an operator's consent is good for one plan, whichever layer uses it. Otherwise a second
  // plan could find the consent unused while the first plan's use of it is still being written to disk.
  const inTurn = createSerialQueue()

  const save = async (next: ConsentView): Promise<void> => {
    await dataDir.writeDurably(FILE, encode(next))
    given = next
    onChange()
  }
  const consents: Consents = {
    demand(plan) {
      const consent = consents.current()
      if (consent !== null && (consent.until <= now() || (consent.plan !== null && consent.plan !== plan)))
        throw new FleetError('refused', `group ${labels().group} is protected; an operator must first run: ${ask}`)
    },
    current() {
      // There is no policy until the daemon has joined a fleet.
      const policy = trust.authority()?.policy
      if (policy === undefined || !isProtected(policy, labels().group)) return null
      return { until: given?.until ?? millis(0), plan: given?.plan ?? null, ask }
    },
    report: () => (given === undefined || given.until <= now() ? null : given),
    async give(until, reason, by) {
      if (until <= now())
        throw new FleetError(
          'refused',
          'the consent to update this host expired before it arrived; check your clock and the clock on the host',
        )
      if (until - now() > MAX_CONSENT_MS) throw new FleetError('refused', 'consent to updates can last at most 31 days')
      await inTurn(() => save({ until, plan: null, reason, by }))
      const text = `consent given: a rollout may update this host at any time until ${new Date(until).toISOString()}${reason === '' ? '' : `: ${reason}`}`
      audit.note({ kind: 'consent', subject: 'host', by, text, detail: { until: `${until}` } })
    },
    use: plan =>
      inTurn(async () => {
        if (given !== undefined && given.plan === null && given.until > now()) await save({ ...given, plan })
      }),
    end: () =>
      inTurn(async () => {
        if (given !== undefined && given.plan !== null && given.until > now()) await save({ ...given, until: now() })
      }),
  }
  return consents
}
