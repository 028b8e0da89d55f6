import { closeSync, openSync, readSync } from 'node:fs'
import { endianness } from 'node:os'

/**
 * The maximum number of bytes read from a kernel table. The limit matters on routers, which can have a million routes.
 */
const MAX_TABLE_BYTES = 256 * 1024
const CHUNK_BYTES = 4_096
/** Route flags, from linux/route.h. */
const RTF_UP = 0x1
const RTF_REJECT = 0x200

export interface DefaultRoute {
  readonly iface: string
  readonly family: 'IPv4' | 'IPv6'
  readonly metric: number
  /**
   * The gateway address, for IPv4 only. IPv6 gateways are link-local, so they do not help to choose a local address.
   */
  readonly gateway?: string
}

/** The kernel's default routes. Empty where there is no /proc. */
export const defaultRoutes = (): readonly DefaultRoute[] =>
  parseDefaultRoutes(readKernelFile('/proc/net/route'), readKernelFile('/proc/net/ipv6_route'))

/** Finds the default routes in the text of /proc/net/route and /proc/net/ipv6_route. */
export function parseDefaultRoutes(ipv4: string, ipv6: string): readonly DefaultRoute[] {
  const routes: DefaultRoute[] = []
  for (const [iface = '', , gateway = '', flags, , , metric, mask] of rowsOf(ipv4))
    if (mask === '00000000' && isUsable(flags) && iface !== '*')
      routes.push({ iface, family: 'IPv4', metric: Number(metric), gateway: dotted(gateway) })
  for (const [, prefix, , , , metric = '', , , flags, iface] of rowsOf(ipv6))
    if (prefix === '00' && isUsable(flags) && iface !== undefined && iface !== 'lo')
      routes.push({ iface, family: 'IPv6', metric: Number.parseInt(metric, 16) })
  return routes
}

const isUsable = (flags = ''): boolean => (Number.parseInt(flags, 16) & (RTF_UP | RTF_REJECT)) === RTF_UP

function dotted(hex: string): string {
  const bytes = [...Buffer.from(hex, 'hex')]
  return (endianness() === 'LE' ? bytes.reverse() : bytes).join('.')
}

export const rowsOf = (table: string): string[][] => table.split('\n').map(line => line.trim().split(/\s+/))

/** Reads the beginning of a file in /proc or /sys. Returns an empty string if it cannot be read. */
export function readKernelFile(path: string): string {
  let text = ''
  let file: number | undefined
  try {
    file = openSync(path, 'r')
    const chunk = Buffer.allocUnsafe(CHUNK_BYTES)
    while (text.length < MAX_TABLE_BYTES) {
      const length = readSync(file, chunk)
      if (length === 0) break
      text += chunk.toString('latin1', 0, length)
    }
  } catch {
    // Other systems and some sandboxes have no such file.
  } finally {
    if (file !== undefined) closeSync(file)
  }
  return text
}
