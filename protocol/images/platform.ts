// Selects the variant of a multi-platform container image that suits a processor. fleetctl and hosts both use these
// rules, which follow Docker and containerd.

export interface Platform {
  readonly os: string
  readonly architecture: string
  readonly variant?: string | undefined
}

/** Maps the architecture names of `uname`, Debian and Node to those of the OCI image specification. */
const ALIASES = new Map<string, readonly [architecture: string, variant?: string]>([
  ['x86_64', ['amd64']],
  ['x86-64', ['amd64']],
  ['x64', ['amd64']],
  ['aarch64', ['arm64']],
  ['armhf', ['arm', 'v7']],
  ['armel', ['arm', 'v6']],
  ['i386', ['386']],
  ['ia32', ['386']],
  ['ppc64el', ['ppc64le']],
])

/** The variant level to assume for each architecture when a platform names no variant. */
const DEFAULT_LEVELS = new Map([
  ['amd64', 1],
  ['arm64', 8],
  ['arm', 7],
])

const THIRTY_TWO_BIT = new Map<string, Platform>([
  ['amd64', { os: 'linux', architecture: '386' }],
  ['arm64', { os: 'linux', architecture: 'arm', variant: 'v8' }],
])

export const platformName = ({ os, architecture, variant }: Platform): string =>
  [os, architecture, variant].filter(Boolean).join('/')

function normalized({ os, architecture, variant }: Platform): Platform {
  const [name, implied] = ALIASES.get(architecture.toLowerCase()) ?? [architecture.toLowerCase()]
  return { os: os.toLowerCase(), architecture: name, variant: variant || implied }
}

/** Returns a host's platform, given Node's `process.arch`. Note that Node reports little-endian POWER as `ppc64`. */
export function hostPlatform(arch: string, armVersion = '7'): Platform {
  const variant = arch === 'arm' ? `v${armVersion}` : undefined
  return normalized({ os: 'linux', architecture: arch === 'ppc64' ? 'ppc64le' : arch, variant })
}

/**
 * Returns a variant's numeric level: 7 for `v7`, `7` or `armv7`. A processor can run images built for its own level or
 * a lower one.
 */
const levelOf = ({ architecture, variant = '' }: Platform): number =>
  Number(/\d+(\.\d+)?/.exec(variant)?.[0] ?? DEFAULT_LEVELS.get(architecture) ?? 0)

/** Picks the offered image with the newest variant that `platform` can run. The first offer wins a tie. */
export function bestMatch<T extends { readonly platform: Platform }>(
  offers: readonly T[],
  platform: Platform,
): T | undefined {
  const wanted = normalized(platform)
  const candidates = offers
    .map(offer => ({ offer, ...normalized(offer.platform) }))
    .filter(({ os, architecture }) => os === wanted.os && architecture === wanted.architecture)
  const fitting = candidates.filter(each => levelOf(each) <= levelOf(wanted))
  // If the image or the platform names no CPU variant (such as `v7`), a default is assumed, so an image that seems too
  // new may still run. As a last resort, use the one with the oldest variant.
  const doubtful = candidates.filter(({ variant }) => variant === undefined || wanted.variant === undefined)
  return (fitting.sort((a, b) => levelOf(b) - levelOf(a))[0] ?? doubtful.sort((a, b) => levelOf(a) - levelOf(b))[0])
    ?.offer
}

/** Like `bestMatch`, but lets a 64-bit host fall back to a 32-bit image. */
export function bestForHost<T extends { readonly platform: Platform }>(
  offers: readonly T[],
  host: Platform,
): T | undefined {
  const fallback = THIRTY_TWO_BIT.get(host.architecture)
  return bestMatch(offers, host) ?? (fallback && bestMatch(offers, fallback))
}
