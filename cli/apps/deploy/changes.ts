import { type ReleaseChange, settingChanges } from '../../../protocol/images/release-changes.ts'
import type { Manifest } from '../../../protocol/index.ts'
import { PENDING_VERSION } from './secret-versions.ts'

export { isDerived, type ReleaseChange } from '../../../protocol/images/release-changes.ts'

export const changesBetween = (before: Manifest | undefined, after: Manifest): ReleaseChange[] =>
  settingChanges(before, after, PENDING_VERSION)

export function describeChange({ setting, from, to }: ReleaseChange): string {
  if (from === null) return `+ ${setting}: ${to}`
  return to === null ? `- ${setting}: ${from}` : `~ ${setting}: ${from} -> ${to}`
}
