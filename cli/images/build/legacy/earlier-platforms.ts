// fleetctl 0.2 chose the first image whose platform started with the wanted name, ignoring variants. If the app's
// current release was built that way, this module makes the same choice, so that redeploying an unchanged deploy file
// produces the same release.
import { type Digest, type Platform, platformName } from '../../../../protocol/index.ts'

interface Offer {
  readonly platform: Platform
}

export interface EarlierChoice<T> {
  /** The platform images that fleetctl 0.2 would have considered. */
  readonly offered: readonly T[]
  readonly wanted: readonly string[] | undefined
  /** The images that the current selection rules choose. */
  readonly chosen: readonly T[]
  currentBlobs(): Promise<readonly Digest[]>
  configOf(offer: T): Promise<Digest>
}

/**
 * Returns the per-platform images that fleetd 0.2 would choose, if they differ from `chosen` and match the app's
 * current release.
 */
export async function deployedPlatforms<T extends Offer>(search: EarlierChoice<T>): Promise<T[] | undefined> {
  const earlier = chosenBy02(search.offered, search.wanted)
  const added = search.chosen.filter(offer => !earlier.includes(offer))
  if (earlier.length === 0 || (added.length === 0 && earlier.length === search.chosen.length)) return undefined
  const current = await search.currentBlobs()
  if (current.length === 0) return undefined
  for (const offer of [...earlier, ...added])
    if (current.includes(await search.configOf(offer)) !== earlier.includes(offer)) return undefined
  return earlier
}

function chosenBy02<T extends Offer>(offered: readonly T[], wanted: readonly string[] | undefined): T[] {
  const linux = offered.filter(({ platform }) => platform.os === 'linux')
  const found = (wanted ?? ['linux/amd64', 'linux/arm64']).map(name =>
    linux.find(({ platform }) => `${platformName(platform)}/`.startsWith(`${name}/`)),
  )
  if (wanted !== undefined && found.includes(undefined)) return []
  return found.some(Boolean) ? linux.filter(offer => found.includes(offer)) : linux
}
