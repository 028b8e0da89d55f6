import { isIP } from 'node:net'
import * as z from 'zod'
import {
  addressAmbiguity,
  completeAddress,
  type Endpoint,
  isToken,
  LIMITS,
  PEER_PORT,
  parseBoolean,
  parseEndpoint,
} from '../../protocol/index.ts'

// Schemas for address settings. They expand short forms, so that the rest of the daemon sees only HOST:PORT.

export const isLoopback = (text: string): boolean =>
  /^(localhost|127(\.\d{1,3}){3}|\[::1\]):\d+$/.test(text) && parseEndpoint(text) !== undefined
export const isUnix = (text: string): boolean => text.startsWith('unix:')
export const isWildcard = (text: string): boolean => ['0.0.0.0', '::'].includes(parseEndpoint(text)?.host ?? '')

const isAddress = (text: string): boolean => parseEndpoint(text) !== undefined
const isHostPort = (text: string): boolean => isAddress(text) && !text.startsWith('/')
const hasIp = (text: string): boolean => isIP(parseEndpoint(text)?.host ?? '') !== 0

/** Turns a bare port such as `5000` into `:5000`, for settings that have an obvious default host. */
const withColon = (text: string): string => text.replace(/^\s*(?=\d+\s*$)/, ':')

const address = (complete: (text: string) => string, isValid: (text: string) => boolean, expected: string) =>
  z
    .string()
    .overwrite(complete)
    .refine(isValid, { error: ({ input }) => addressAmbiguity(String(input)) ?? expected })

const withDefaults = (defaults: Partial<Endpoint>) => (text: string) => completeAddress(text, defaults)
const onLoopback = (port: number) => (text: string) => completeAddress(withColon(text), { host: '127.0.0.1', port })

const PEER_SYNTAX = 'expected HOST:PORT, [IPV6]:PORT or /ip4/HOST/tcp/PORT'

/** Adds the default port to a bare IP address, but not to a bare name, which is more likely an interface name. */
function completeListen(text: string): string {
  const completed = completeAddress(text, { port: PEER_PORT })
  return hasIp(completed) ? completed : withColon(text).trim()
}

/** The schema of `listen`. An address without a host, such as `:7946`, expands to the IPv4 and IPv6 wildcards. */
export const listenAddresses = z
  .array(address(completeListen, text => parseEndpoint(text, { host: '::' }) !== undefined, PEER_SYNTAX))
  .min(1)
  .max(LIMITS.addresses)
  .overwrite(all => all.flatMap(text => (text.startsWith(':') ? [`0.0.0.0${text}`, `[::]${text}`] : [text])))

/** The schema of an `advertise` address. If the port is omitted, it defaults to the port of `listen`. */
export const advertisedAddress = address(
  text => text.trim(),
  text => parseEndpoint(text, { port: PEER_PORT }) !== undefined,
  PEER_SYNTAX,
).refine(text => {
  const completed = completeAddress(text, { port: PEER_PORT })
  return parseEndpoint(completed)?.port !== 0 && !isWildcard(completed)
}, 'expected an address that others can dial, not a wildcard address or port 0')

/**
 * The schema of a `join` value. A mistyped invite is never treated as a host name, because that would leak the token to
 * logs and DNS.
 */
export const joinTarget = address(
  text => (/^\s*fleet1\./i.test(text) ? text.trim() : completeAddress(text, { port: PEER_PORT })),
  text => isToken(text) || isAddress(text),
  'expected an invite token (fleet1....) or the HOST[:PORT] of a member',
)

export const apiAddress = address(
  text => (isUnix(text) ? text : completeAddress(text, { host: '0.0.0.0' })),
  text => (isUnix(text) ? text.length > 'unix:'.length : isHostPort(text)),
  'expected unix:PATH or HOST:PORT',
)

export const serfAddress = address(
  withDefaults({ host: '0.0.0.0', port: 7373 }),
  isHostPort,
  'expected HOST:PORT or [IPV6]:PORT',
)

export const dnsAddress = address(
  withDefaults({ host: '0.0.0.0' }),
  text => isHostPort(text) && hasIp(text),
  'expected IP:PORT or [IPV6]:PORT',
)

export const ociAddress = address(
  onLoopback(5000),
  isLoopback,
  'expected HOST:PORT on loopback: the registry has no TLS or authentication, so any client that reaches it can push',
)

export const fleetlockAddress = address(
  onLoopback(3333),
  isLoopback,
  'expected HOST:PORT on loopback: FleetLock has no authentication and serves only this host',
)

export const webAddress = address(
  text => (parseBoolean(text) === false ? 'off' : onLoopback(7980)(text)),
  text => text === 'off' || isLoopback(text),
  'expected HOST:PORT on loopback, or off: the web page has no authentication; from another host, use ssh -L',
)
