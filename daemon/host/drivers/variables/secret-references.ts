// Replaces `${secret:NAME}` in a release's settings. The results hold secrets, so they are never stored or logged.
import { FleetError, type RunSettings, settings } from '../../../../protocol/index.ts'
import type { ProgramInstance } from '../runtime.ts'

/** A few references to a large secret must not exhaust the daemon's memory. */
const MAX_ADDED_BYTES = 4 * 1024 * 1024

type Source = Pick<ProgramInstance, 'run' | 'secrets'>

export const holdsSecret = (text: string, { secretReferences = [] }: RunSettings): boolean =>
  settings.secretsReferencedIn(text).some(name => secretReferences.includes(name))

/** Throws `refused` if the release lacks a secret that it refers to. */
export const fillSecrets = (text: string, source: Source): string => fillerFor(source)(text)

function fillerFor({ run: { secretReferences = [] }, secrets = {} }: Source): (text: string) => string {
  let added = 0
  return text =>
    text.replaceAll(settings.SECRET_REFERENCE, (literal, name: string) => {
      if (!secretReferences.includes(name)) return literal
      if (!Object.hasOwn(secrets, name))
        throw new FleetError('refused', `the release uses ${literal}, but has no such secret; deploy the app again`)
      added += secrets[name]!.length
      if (added <= MAX_ADDED_BYTES) return secrets[name]!
      throw new FleetError(
        'refused',
        `with its secrets filled in, the release's settings are larger than ${MAX_ADDED_BYTES >> 20} MiB; give large secrets to the app as files`,
      )
    })
}

/** Returns the settings with secrets in their commands, `exec` checks and labels. */
export function withSecrets(source: Source): RunSettings {
  const { run } = source
  if (run.secretReferences === undefined) return run
  const fill = fillerFor(source)
  const map = (value: unknown, path: string): unknown => {
    if (typeof value === 'string') return FILLED.test(path) ? fill(value) : value
    if (Array.isArray(value)) return value.map((item, at) => map(item, `${path}.${at}`))
    if (!settings.isRecord(value)) return value
    return Object.fromEntries(Object.entries(value).map(([key, item]) => [key, map(item, `${path}.${key}`)]))
  }
  return map(run, 'run') as RunSettings
}

const FILLED = /^run\.((command|entrypoint)\.\d+$|labels\.|(services\.[^.]+\.)?checks\.\d+\.exec(\.\d+)?$)/
