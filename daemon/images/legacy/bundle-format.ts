import type { BundleFormat, StoredImage } from '../../../rollout/index.ts'

/**
 * Format 2, unless a host that runs 0.1 might import the bundle. Offline hosts need not be listed as members, so a node
 * that has run 0.1 itself assumes that there are some. Such a host cannot use a release in any format.
 */
export function formatFor(
  { manifest }: Pick<StoredImage, 'manifest'>,
  members: readonly { readonly status: string; readonly features: readonly string[] }[],
  wasUpgraded: boolean,
): BundleFormat {
  const hasOldMember = members.some(({ status, features }) => status !== 'left' && !features.includes('releases'))
  return (hasOldMember || wasUpgraded) && manifest.release === undefined ? 1 : 2
}
