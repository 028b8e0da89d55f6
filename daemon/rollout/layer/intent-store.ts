import { join } from 'node:path'
import * as z from 'zod'
import { decode, encode, fields, LIMITS } from '../../../protocol/index.ts'
import { type Attempts, type Intent, reinstallFor } from '../../../rollout/index.ts'
import { readRecord } from '../../base/state/index.ts'
import type { NodeContext } from '../../cluster/node-context.ts'
import type { Driver } from '../../host/drivers/index.ts'
import type { Consents } from './consents.ts'

const attemptsSchema = z.object({
  plan: fields.digest,
  image: fields.digest,
  times: z.number(),
  failure: z.string().nullable(),
})

/** Stores what a layer is doing under its permit, so that a restarted daemon can continue. */
export interface IntentStore {
  /** The operation that was in progress when the daemon last stopped, as read from disk at startup. */
  readonly initial: Intent | null
  readonly attempts: Attempts | null
  /**
   * Durably stores the operation in progress. If the operation needs an operator's approval (`fleetctl node consent`),
   * also marks that approval as used.
   */
  save(intent: Intent | null): Promise<void>
}

export async function openIntentStore(
  { dataDir, latest }: NodeContext,
  layer: string,
  directory: string,
  driver: Driver,
  consents: Consents,
): Promise<IntentStore> {
  const bytes = await dataDir.intent.load(layer)
  const attemptsFile = join(directory, 'attempts.json')

  /**
   * Whether a reinstall is due that no operator ordered, for example after drift. In a protected group it needs the
   * operators' consent, as an update does.
   */
  const isUnorderedReinstall = (): boolean => {
    const reinstall = reinstallFor(driver.current().taints, latest())
    return reinstall?.due === true && !reinstall.ordered
  }

  return {
    initial: bytes === undefined ? null : (decode(bytes, LIMITS.record) as Intent),
    attempts: (await readRecord(dataDir.spared, attemptsFile, attemptsSchema)) ?? null,
    async save(intent) {
      // Tie the operators' consent to this plan before recording that the update has begun. Otherwise a second plan
      // could reuse the same consent to take the host down.
      if (intent?.act === 'replace' && (intent.kind === 'replace' || isUnorderedReinstall()))
        await consents.use(intent.plan)
      // The operators' consent covers one update of this host, including its retries, so expire it once the update
      // ends.
      if (intent?.act === 'release' && (intent.outcome === 'ok' || intent.outcome === 'rolledback'))
        await consents.end()
      if (intent?.act === 'release' && intent.attempts !== undefined)
        await dataDir.spared.write(attemptsFile, JSON.stringify(intent.attempts))
      await dataDir.intent.save(layer, intent === null ? null : encode(intent))
    },
  }
}
