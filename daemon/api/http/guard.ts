import { isIP } from 'node:net'
import type { HostRule } from '../../../protocol/api/same-origin.ts'

export { assertNotFromAPage, type HostRule, isLoopback } from '../../../protocol/api/same-origin.ts'

/**
 * The rule for TLS listeners. Allows the names in the certificate, and any IP address, since DNS rebinding only works
 * with names.
 */
export const certified = (names: (host: string) => boolean): HostRule => ({
  scheme: 'https',
  names: host => isIP(host.replace(/^\[|\]$/g, '')) !== 0 || names(host),
})
