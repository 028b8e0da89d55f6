import { decode, encode, LIMITS } from '../../../protocol/index.ts'
import { type Intent, markOf } from '../../../rollout/index.ts'
import type { NodeContext } from '../../cluster/node-context.ts'
import type { Driver } from '../../host/drivers/index.ts'
import type { Consents } from './consents.ts'

/** Stores what a layer is doing under its permit, so that a restarted daemon can continue. */
export interface IntentStore {
  /** What was on disk at startup. */
  readonly initial: Intent | null
  /** Also spends the operators' consent, if the intent needs it. Durable when it resolves. */
  save(intent: Intent | null): Promise<void>
}

export async function openIntentStore(
  { dataDir, latest }: NodeContext,
  layer: string,
  driver: Driver,
  consents: Consents,
): Promise<IntentStore> {
  const bytes = await dataDir.intent.load(layer)

  /** A reinstall that no operator ordered needs consent, like a replacement. */
  const isUnorderedReinstall = (): boolean => {
    const mark = markOf(driver.current().marks, latest())
    return mark?.due === true && !mark.ordered
  }

  return {
    initial: bytes === undefined ? null : (decode(bytes, LIMITS.record) as Intent),
    async save(intent) {
      // Bind the consent before the intent is stored, so that one consent never takes the host down for two plans.
      if (intent?.act === 'replace' && (intent.kind === 'replace' || isUnorderedReinstall()))
        await consents.use(intent.plan)
      // A consent covers one replacement, including its retries.
      if (intent?.act === 'release' && (intent.outcome === 'ok' || intent.outcome === 'rolledback'))
        await consents.end()
      await dataDir.intent.save(layer, intent === null ? null : encode(intent))
    },
  }
}
