import { isIPv6 } from 'node:net'

/** The key for rate limiting a client: its IPv4 address, or its IPv6 /64 prefix, as one host may own a whole /64. */
export function clientKeyOf(address: string): string {
  // A dual-stack socket reports IPv4 clients as IPv4-mapped addresses (RFC 4291, 2.5.5.2).
  const [, mapped] = /^::ffff:(\d+\.\d+\.\d+\.\d+)$/i.exec(address) ?? []
  if (mapped !== undefined) return mapped
  if (!isIPv6(address)) return address
  const [head = '', tail] = address.replace(/%.*$/, '').split('::')
  const [before, after] = [head, tail ?? ''].map(part => part.split(':').filter(Boolean))
  const groups =
    tail === undefined ? before! : [...before!, ...Array(8 - before!.length - after!.length).fill('0'), ...after!]
  return groups
    .slice(0, 4)
    .map(group => Number.parseInt(group, 16).toString(16))
    .join(':')
}
