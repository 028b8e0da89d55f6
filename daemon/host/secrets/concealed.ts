// Decides which values a host redacts. A stack's secrets include settings from .env, such as "production", which would
// blank out words in every app's log. So a host redacts one only once a release there has used it as a secret.
import { join } from 'node:path'
import type { Logger } from 'pino'
import * as z from 'zod'
import { LIMITS, splitSecretName } from '../../../protocol/index.ts'
import { createSerialQueue } from '../../base/serial-queue.ts'
import { openJsonFile } from '../../base/state/index.ts'
import { type SecretEntry, textOf } from './entry.ts'
import { Redactor } from './redact.ts'
import { type SecretStore, workloadsInSlots } from './store.ts'

export interface Concealed {
  readonly redact: (text: string) => string
  readonly onStored: (entry: SecretEntry) => void
  /** Redacts every version of these secrets from now on. Never rejects, so that a full disk stops no app. */
  readonly conceal: (storedNames: readonly string[]) => Promise<void>
}

const isOfStack = (name: string): boolean => splitSecretName(name).stack !== undefined

export async function openConcealed(dataDir: string, store: SecretStore, log: Logger): Promise<Concealed> {
  // The names are saved, because a log outlives the slot of the release that wrote it.
  const file = await openJsonFile(join(dataDir, 'redacted.json'), z.array(z.string()))
  const inSlots = (await workloadsInSlots(dataDir)).flatMap(({ run, secrets }) =>
    Object.keys(secrets).filter(name => !run.unredacted?.includes(splitSecretName(name).name)),
  )
  const names = new Set([...(file.initial ?? []), ...inSlots.filter(isOfStack)])
  const redactor = new Redactor()
  const inTurn = createSerialQueue()
  const onStored = ({ statement: { body }, payload }: SecretEntry): void => {
    if (payload !== null && (names.has(body.name) || !isOfStack(body.name))) redactor.add(textOf(payload))
  }
  store.all().forEach(onStored)
  return {
    redact: text => redactor.redact(text),
    onStored,
    async conceal(storedNames) {
      const added = new Set(storedNames.filter(name => isOfStack(name) && !names.has(name)))
      if (added.size === 0) return
      for (const name of added) names.add(name)
      for (const entry of store.all()) if (added.has(entry.statement.body.name)) onStored(entry)
      await inTurn(() => file.save([...names].slice(-LIMITS.storedSecrets))).catch(error =>
        log.warn({ err: error }, 'cannot save which secrets are redacted'),
      )
    },
  }
}
