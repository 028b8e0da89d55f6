import { isDeepStrictEqual } from 'node:util'
import type { Config } from './schema.ts'

/** The settings that a reload applies. All others need a restart. */
export const RELOADABLE: readonly (keyof Config)[] = [
  'downloadLimit',
  'eventHandler',
  'handlerTimeout',
  'handlerConcurrency',
  'logLevel',
  'minFree',
  'quota',
  'tag',
  'uploadLimit',
  'zoneBudget',
  'zoneDownloadLimit',
  'zoneUploadLimit',
]

/** The names of the settings that a reload changes. */
export interface ConfigChanges {
  readonly now: readonly string[]
  /** Changed settings that take effect only after a restart. */
  readonly atRestart: readonly string[]
}

/**
 * Compares `after` with the last loaded configuration, `before`. Settings that need a restart are compared with
 * `running`, the configuration that the daemon started with.
 */
export function changesBetween(before: Config, after: Config, running: Config): ConfigChanges {
  // Take the keys of all three configurations, because a removed setting is missing from `after`.
  const keys = [...new Set([before, after, running].flatMap(each => Object.keys(each)))] as (keyof Config)[]
  const differ = (key: keyof Config, from: Config): boolean => !isDeepStrictEqual(from[key], after[key])
  return {
    now: keys.filter(key => RELOADABLE.includes(key) && differ(key, before)),
    atRestart: keys.filter(key => !RELOADABLE.includes(key) && differ(key, running)),
  }
}

/**
 * Applies the tag changes between two configurations to `current`. Other tags, such as those set by `fleetctl tags`,
 * are kept.
 */
export function changedTags(
  before: Readonly<Record<string, string>>,
  after: Readonly<Record<string, string>>,
  current: Readonly<Record<string, string>>,
): Record<string, string> {
  const tags: Record<string, string> = { ...current }
  for (const key of Object.keys(before)) if (!(key in after)) delete tags[key]
  for (const [key, value] of Object.entries(after)) if (before[key] !== value) tags[key] = value
  return tags
}
