// Version 0.2 took the first image whose platform began with the wanted name, whatever its variant. A release that was
// made that way is kept while it is deployed, so that an unchanged deploy file changes nothing.
import { type Digest, type Platform, platformName } from '../../../../protocol/index.ts'

interface Offer {
  readonly platform: Platform
}

export interface EarlierChoice<T> {
  /** The images that 0.2 chose from. */
  readonly offered: readonly T[]
  readonly wanted: readonly string[] | undefined
  /** What is chosen today. */
  readonly chosen: readonly T[]
  currentBlobs(): Promise<readonly Digest[]>
  configOf(offer: T): Promise<Digest>
}

/** What 0.2 chose, if that differs from today's choice and is what the app's current release holds. */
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
