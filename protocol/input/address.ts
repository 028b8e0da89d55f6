/** A host and TCP port; the host is an IP address or a DNS name. */
export interface Endpoint {
  readonly host: string
  readonly port: number
}

/** The port on which members listen for each other by default. */
export const PEER_PORT = 7946

const MULTIADDR = /^\/(ip4|ip6|dns|dns4|dns6)\/([^/]+)\/tcp\/(\d{1,5})(?:\/p2p\/[^/]+)?$/
const HOST_PORT = /^(?:\[([^\]]+)\]|([^:]*))(?::(\d{1,5}))?$/
// RFC 1123 host names: letters, digits and hyphens, in labels of at most 63 characters.
const HOST_NAME = /^(?=.{1,253}$)[a-z0-9_]([a-z0-9_-]{0,62})(\.[a-z0-9_]([a-z0-9_-]{0,62}))*\.?$/i

// Equivalents of node:net's isIPv4 and isIPv6, because this folder may not import that module.
const isIPv4 = (text: string): boolean => /^((25[0-5]|2[0-4]\d|1\d\d|[1-9]?\d)\.){4}$/.test(`${text}.`)
const isIPv6 = (text: string): boolean =>
  /^[\da-f:.]+(%[\da-z.:-]+)?$/i.test(text) && URL.canParse(`http://[${text.replace(/%.*/, '')}]`)

/**
 * Splits `HOST:PORT` or `[IPV6]:PORT` without validating the host. `defaults` supplies an omitted part, as in `:7946`
 * or `seed.example`. Returns undefined if an omitted part has no default, or if the port is invalid.
 */
export function splitHostPort(given: string, defaults: Partial<Endpoint> = {}): Endpoint | undefined {
  const text = given.trim()
  // Without brackets, the end of ::1:7946 could be a port or a part of the address.
  const isBareIPv6 = isIPv6(text) && !(/:\d{4,}$/.test(text) && isIPv6(text.replace(/:\d+$/, '')))
  const match = HOST_PORT.exec(isBareIPv6 ? `[${text}]` : text)
  if (match === null || text === '') return undefined
  const host = match[1] ?? (match[2] || defaults.host)
  const port = match[3] === undefined ? defaults.port : Number(match[3])
  return host === undefined || port === undefined || port > 65_535 ? undefined : { host, port }
}

/** Like `splitHostPort`, but validates the host, and also takes a multiaddr such as `/ip4/192.0.2.1/tcp/7946`. */
export function parseEndpoint(given: string, defaults: Partial<Endpoint> = {}): Endpoint | undefined {
  const text = given.trim()
  if (text.startsWith('/')) return parseMultiaddr(text)
  const endpoint = splitHostPort(text, defaults)
  if (endpoint === undefined) return undefined
  const { host } = endpoint
  const isName = HOST_NAME.test(host) && !/^[\d.]+$/.test(host)
  return isIPv6(host) || (!text.startsWith('[') && (isIPv4(host) || isName)) ? portable(endpoint) : undefined
}

/** Parses a TCP multiaddr, ignoring a trailing `/p2p/ID`. Undefined if it is invalid. */
export function parseMultiaddr(text: string): Endpoint | undefined {
  const [, family, host, port] = MULTIADDR.exec(text) ?? []
  if (host === undefined || Number(port) > 65_535) return undefined
  const valid = family === 'ip4' ? isIPv4(host) : family === 'ip6' ? isIPv6(host) : HOST_NAME.test(host)
  return valid ? portable({ host, port: Number(port) }) : undefined
}

/** Lowercases the host. Rejects an IPv6 zone id (fe80::1%eth0), which only the host with that interface can use. */
const portable = ({ host, port }: Endpoint): Endpoint | undefined =>
  host.includes('%') ? undefined : { host: host.toLowerCase(), port }

export const formatEndpoint = ({ host, port }: Endpoint): string => `${host.includes(':') ? `[${host}]` : host}:${port}`

/** Fills in a missing host or port from `defaults`. Multiaddrs and invalid addresses are only trimmed. */
export function completeAddress(given: string, defaults: Partial<Endpoint>): string {
  const text = given.trim()
  const endpoint = text.startsWith('/') ? undefined : parseEndpoint(text, defaults)
  return endpoint === undefined ? text : formatEndpoint(endpoint)
}

/** Returns an error hint if the text is an ambiguous address, and undefined otherwise. */
export function addressAmbiguity(given: string): string | undefined {
  const text = given.trim()
  if (/^:?\d{1,5}$/.test(text) && Number(text.replace(':', '')) <= 65_535)
    return `expected a host before the port, such as 127.0.0.1:${text.replace(':', '')}`
  if (/^[a-z]+:\/\//i.test(text)) return 'expected HOST:PORT, not a URL'
  return isIPv6(text.replace(/:\d+$/, '')) ? 'expected an IPv6 address in brackets, such as [::1]:7946' : undefined
}
