import { capabilitiesOfMembers } from '../../../protocol/index.ts'
import type { BundleFormat, StoredImage } from '../../../rollout/index.ts'

/**
 * Chooses bundle format 2, or format 1 if a fleetd 0.1 host might import the bundle. Offline hosts may be missing from
 * the member list, so a node upgraded from 0.1 assumes that such hosts exist. Releases always use format 2, because 0.1
 * cannot run them anyway.
 */
export function formatFor(
  { manifest }: Pick<StoredImage, 'manifest'>,
  members: readonly { readonly status: string; readonly features: readonly string[] }[],
  wasUpgraded: boolean,
): BundleFormat {
  const hasOldMember = !capabilitiesOfMembers(members).allHave('readsBundleFormat2')
  return (hasOldMember || wasUpgraded) && manifest.release === undefined ? 1 : 2
}
