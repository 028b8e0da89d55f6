import type { Logger } from 'pino'
import { type Authority, FleetError, secretTitle } from '../../../protocol/index.ts'
import { textOf } from './entry.ts'
import { Redactor } from './redact.ts'
import type { Secrets } from './secrets.ts'
import { SecretStore } from './store.ts'

/** Opens the secrets stored on this host's disk, for use by a daemon that cannot reach its fleet. */
export async function openStoredSecrets(
  dataDir: string,
  authority: Authority | undefined,
  log: Logger,
): Promise<Pick<Secrets, 'resolve' | 'redact'>> {
  const store = new SecretStore({ dataDir, log })
  if (authority !== undefined) await store.load(authority)
  const redactor = new Redactor()
  for (const { payload } of store.all()) if (payload !== null) redactor.add(textOf(payload))
  return {
    redact: text => redactor.redact(text),
    async resolve(versions) {
      const values = Object.entries(versions).map(([name, version]) => {
        const entry = store.get(version)
        if (entry?.payload != null && entry.statement.body.name === name) return [name, textOf(entry.payload)]
        throw new FleetError(
          'unavailable',
          `secret ${secretTitle(name)} is not on this host's disk, and cannot be fetched while the daemon is disconnected from its fleet`,
        )
      })
      return Object.fromEntries(values)
    },
  }
}
