// Chooses which platforms of an image go into a release, regardless of the platform that fleetctl runs on.
import {
  bestForHost,
  bestMatch,
  type Digest,
  FleetError,
  type Platform,
  platformName,
} from '../../../../protocol/index.ts'
import { plural } from '../../../output/text.ts'

/** The default platforms. They are included even if no host needs them yet, to cover most hosts that join later. */
const DEFAULT_PLATFORMS = ['linux/amd64', 'linux/arm64']

interface Offer {
  readonly platform: Platform
}

interface Host {
  readonly name: string
  readonly platform: Platform
}

/** The facts about a release's target group that affect the choice of platforms. */
export interface ImageTarget {
  /** The target hosts whose CPU architecture is known. */
  readonly hosts: readonly Host[]
  /** Returns the blob digests of the app's current release in the group. */
  currentBlobs(): Promise<readonly Digest[]>
}

export const NO_TARGET: ImageTarget = { hosts: [], currentBlobs: async () => [] }

export function parsePlatforms(text: string): string[] {
  const names = text.toLowerCase().split(',')
  const platforms = names.map(each => each.trim().replace(/^(?!linux\/)/, 'linux/'))
  if (platforms.every(each => /^linux\/[\w-]+(\/[a-z]*\d[\w.]*)?$/.test(each) && !/^linux\/windows/.test(each)))
    return platforms
  throw new FleetError('bad-input', 'expected Linux platforms after ?platform=, such as linux/amd64,linux/arm/v7')
}

function platformOf(name: string): Platform {
  const [os = '', architecture = '', variant] = name.split('/')
  return { os, architecture, variant }
}

export const isLinux = ({ platform }: Offer): boolean => platform.os === 'linux'

export const namesOf = (offers: readonly Offer[]): string[] => [
  ...new Set(offers.map(({ platform }) => platformName(platform))),
]

/** Picks the best image for each wanted platform, in index order. Throws `bad-input` if a platform has no image. */
export function choosePlatforms<T extends Offer>(offered: readonly T[], wanted: readonly string[] | undefined): T[] {
  const linux = offered.filter(isLinux)
  const best = (name: string): T | undefined => bestMatch(linux, platformOf(name))
  const missing = linux.length === 0 ? 'Linux' : wanted?.find(name => best(name) === undefined)
  if (missing !== undefined) {
    const names = namesOf(offered).filter(name => name !== 'unknown/unknown')
    throw new FleetError(
      'bad-input',
      `the source has no image for ${missing}; its platforms are: ${names.join(', ') || 'none'}`,
    )
  }
  const chosen = (wanted ?? DEFAULT_PLATFORMS).map(best)
  return chosen.some(Boolean) ? linux.filter(offer => chosen.includes(offer)) : linux
}

const unserved = (chosen: readonly Offer[], hosts: readonly Host[]): Host[] =>
  hosts.filter(({ platform }) => bestForHost(chosen, platform) === undefined)

/** Adds a suitable platform image for each host that cannot run any of the images chosen so far. */
export function withHostPlatforms<T extends Offer>(
  offered: readonly T[],
  chosen: readonly T[],
  hosts: readonly Host[],
): T[] {
  const added = unserved(chosen, hosts).map(({ platform }) => bestForHost(offered, platform))
  return offered.filter(offer => chosen.includes(offer) || added.includes(offer))
}

/** Returns a warning for each host platform that the chosen images lack. Those hosts will refuse the release. */
export function hostWarnings(chosen: readonly Offer[], hosts: readonly Host[]): string[] {
  const refusing = unserved(chosen, hosts)
  return namesOf(refusing).map(name => {
    const [first, ...more] = refusing.filter(({ platform }) => platformName(platform) === name)
    const who = more.length === 0 ? `${first!.name} is` : `${first!.name} and ${plural(more.length, 'other host')} are`
    return (
      `${who} ${name} and cannot run an image for ${namesOf(chosen).join(' or ')}; ` +
      `build it with --platform ${name}, or add ${name} to ?platform= in the source`
    )
  })
}
