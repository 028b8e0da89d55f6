import { type Release, type RunSettings, runSettingsOf } from '../../../protocol/index.ts'

const parsed = new WeakMap<Release, RunSettings | undefined>()

/** A release's run settings, for reports. Undefined if they need a newer fleetd. */
export const readableSettingsOf = (release: Release): RunSettings | undefined =>
  parsed.getOrInsertComputed(release, () => {
    try {
      return runSettingsOf(release)
    } catch {
      return undefined
    }
  })
