import { type Manifest, secretsOf, secretTitle } from '../../../protocol/index.ts'
import { short } from '../../output/text.ts'
import { PENDING_VERSION } from './secret-versions.ts'

/** One setting that differs between two releases. A `null` value means that the setting is absent. */
export interface ReleaseChange {
  readonly setting: string
  readonly from: string | null
  readonly to: string | null
}

/** Lists the differences between two releases in run settings, secret versions and host selector. */
export function changesBetween(before: Manifest | undefined, after: Manifest): ReleaseChange[] {
  const [from, to] = [settingsOf(before), settingsOf(after)]
  return [...new Set([...from.keys(), ...to.keys()])]
    .sort()
    .filter(setting => from.get(setting) !== to.get(setting))
    .map(setting => ({ setting, from: from.get(setting) ?? null, to: to.get(setting) ?? null }))
}

/** Whether a setting is one that `deploy` adds, and that only repeats the changes of files or secrets. */
export const isDerived = ({ setting }: ReleaseChange): boolean =>
  /^run\.(files\.\d+\.digest|secretVariables|secretReferences)$/.test(setting)

export function describeChange({ setting, from, to }: ReleaseChange): string {
  if (from === null) return `+ ${setting}: ${to}`
  return to === null ? `- ${setting}: ${from}` : `~ ${setting}: ${from} -> ${to}`
}

function settingsOf(manifest: Manifest | undefined): Map<string, string> {
  const { run: { moreSecrets: _, deployers: _deployers, ...run } = {}, select = {} } = manifest?.release ?? {}
  const secrets = manifest?.release === undefined ? {} : secretsOf(manifest.release)
  return new Map([
    ...flatten('run', run),
    ...Object.entries(secrets).map(
      ([name, version]) =>
        [
          `run.secrets.${secretTitle(name)}`,
          version === PENDING_VERSION ? 'a new version' : `version ${short(version)}`,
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
