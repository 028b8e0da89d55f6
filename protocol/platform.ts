// Which image of a multi-platform container image suits a processor. fleetctl and hosts choose by the same rules, which
// are those of Docker and containerd.

export interface Platform {
  readonly os: string
  readonly architecture: string
  readonly variant?: string | undefined
}

/** Names that `uname`, Debian and Node have for the image specification's architectures. */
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

/** What no variant stands for. */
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

/** The platform of a host, from Node's `process.arch`. Node calls little-endian POWER ppc64. */
export function hostPlatform(arch: string, armVersion = '7'): Platform {
  const variant = arch === 'arm' ? `v${armVersion}` : undefined
  return normalized({ os: 'linux', architecture: arch === 'ppc64' ? 'ppc64le' : arch, variant })
}

/** `v7`, `7` and `armv7` are all 7. A processor runs the images of its own level and of lower ones. */
const levelOf = ({ architecture, variant = '' }: Platform): number =>
  Number(/\d+(\.\d+)?/.exec(variant)?.[0] ?? DEFAULT_LEVELS.get(architecture) ?? 0)

/** The offer with the newest variant that `platform` runs, and of equal ones the first. */
export function bestMatch<T extends { readonly platform: Platform }>(
  offers: readonly T[],
  platform: Platform,
): T | undefined {
  const wanted = normalized(platform)
  const candidates = offers
    .map(offer => ({ offer, ...normalized(offer.platform) }))
    .filter(({ os, architecture }) => os === wanted.os && architecture === wanted.architecture)
  const fitting = candidates.filter(each => levelOf(each) <= levelOf(wanted))
  // Where either side names no variant, a newer one may well run, so the oldest is the last resort.
  const doubtful = candidates.filter(({ variant }) => variant === undefined || wanted.variant === undefined)
  return (fitting.sort((a, b) => levelOf(b) - levelOf(a))[0] ?? doubtful.sort((a, b) => levelOf(a) - levelOf(b))[0])
    ?.offer
}

/** Like `bestMatch`, and a 64-bit host falls back to a 32-bit image. */
export function bestForHost<T extends { readonly platform: Platform }>(
  offers: readonly T[],
  host: Platform,
): T | undefined {
  const fallback = THIRTY_TWO_BIT.get(host.architecture)
  return bestMatch(offers, host) ?? (fallback && bestMatch(offers, fallback))
}
