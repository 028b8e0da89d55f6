// What changed between two releases. The web page's bundle includes this file, so it imports no schemas.
import { secretTitle } from '../statements/secret-names.ts'
import type { Manifest } from './manifest.ts'

/** One setting that differs between two releases. A `null` value means that the setting is absent. */
export interface ReleaseChange {
  readonly setting: string
  readonly from: string | null
  readonly to: string | null
}

/**
 * Lists the differences between two releases in run settings, secret versions and host selector. `pending` is the
 * version that stands for a secret that has not been stored yet.
 */
export function settingChanges(before: Manifest | undefined, after: Manifest, pending?: string): ReleaseChange[] {
  const [from, to] = [settingsOf(before, pending), settingsOf(after, pending)]
  return [...new Set([...from.keys(), ...to.keys()])]
    .sort()
    .filter(setting => from.get(setting) !== to.get(setting))
    .map(setting => ({ setting, from: from.get(setting) ?? null, to: to.get(setting) ?? null }))
}

/** Whether a setting is one that `deploy` adds, and that only repeats the changes of files or secrets. */
export const isDerived = ({ setting }: ReleaseChange): boolean =>
  /^run\.(files\.\d+\.digest|secretVariables|secretReferences)$/.test(setting)

function settingsOf(manifest: Manifest | undefined, pending: string | undefined): Map<string, string> {
  const { run: { moreSecrets, deployers: _, ...run } = {}, secrets = {}, select = {} } = manifest?.release ?? {}
  return new Map([
    ...flatten('run', run),
    ...Object.entries({ ...(moreSecrets as object | undefined), ...secrets }).map(
      ([name, version]) =>
        [
          `run.secrets.${secretTitle(name)}`,
          version === pending ? 'a new version' : `version ${String(version).slice(0, 12)}`,
        ] as const,
    ),
    ...flatten('rollout.select', select),
  ])
}

/** Flattens nested settings into [dotted path, JSON] pairs. A list of scalars, such as a command, stays one pair. */
function flatten(path: string, value: unknown): (readonly [string, string])[] {
  const isNested = (item: unknown): item is object => typeof item === 'object' && item !== null
  if (!isNested(value) || (Array.isArray(value) && !value.some(isNested))) return [[path, JSON.stringify(value)]]
  return Object.entries(value).flatMap(([key, item]) => flatten(`${path}.${key}`, item))
}
