// IPv4 addresses as unsigned numbers.

export interface Subnet {
  readonly first: number
  readonly size: number
}

const DOT = '.'.charCodeAt(0)
const ZERO = '0'.charCodeAt(0)

/** `address` must be valid. This allocates nothing, because a large group's rules need tens of thousands of calls. */
export function ipNumber(address: string): number {
  let sum = 0
  let part = 0
  for (let at = 0; at < address.length; at++) {
    const code = address.charCodeAt(at)
    if (code === DOT) {
      sum = (sum + part) * 256
      part = 0
    } else part = part * 10 + code - ZERO
  }
  return sum + part
}

export const ipText = (address: number): string =>
  `${address >>> 24}.${(address >>> 16) & 255}.${(address >>> 8) & 255}.${address & 255}`

/** Parses `10.48.0.0/12`, or a single address. Returns undefined unless the address is the first of its subnet. */
export function parseSubnet(text: string): Subnet | undefined {
  const [, address, bits = '32'] = /^((?:\d{1,3}\.){3}\d{1,3})(?:\/(\d{1,2}))?$/.exec(text.trim()) ?? []
  if (address === undefined || Number(bits) > 32 || ipText(ipNumber(address)) !== address) return undefined
  const subnet = { first: ipNumber(address), size: 2 ** (32 - Number(bits)) }
  return subnet.first % subnet.size === 0 ? subnet : undefined
}

export const subnetText = ({ first, size }: Subnet): string => `${ipText(first)}/${32 - Math.log2(size)}`

export const inSubnet = ({ first, size }: Subnet, address: number): boolean =>
  address >= first && address < first + size

export const subnetsOverlap = (a: Subnet, b: Subnet): boolean => inSubnet(a, b.first) || inSubnet(b, a.first)
