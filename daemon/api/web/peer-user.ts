import { createReadStream } from 'node:fs'
import { readFile } from 'node:fs/promises'
import { isIPv4, type Socket } from 'node:net'
import { endianness } from 'node:os'
import { join } from 'node:path'
import { createInterface } from 'node:readline'

export type Connection = Pick<Socket, 'localAddress' | 'localPort' | 'remoteAddress' | 'remotePort'>

/** Returns the uid of the client on a local TCP connection, or undefined if the uid is uncertain. Never rejects. */
export type PeerUsers = (connection: Connection) => Promise<number | undefined>

const ESTABLISHED = '01'
/** How many times to search /proc/net/tcp for a socket. One read may miss it if other sockets close meanwhile. */
const ATTEMPTS = 2

/**
 * Looks up local clients' uids in Linux's socket tables (proc_net(5)). Reading the tables scans every socket on the
 * host, so only one read runs at a time, and connections that arrive meanwhile share the next read.
 */
export function createPeerUsers(proc = '/proc'): PeerUsers {
  let running: Promise<unknown> = Promise.resolve()
  let next: { readonly wanted: Set<string>; readonly owners: Promise<Owners> } | undefined

  function ownersOf(rows: readonly string[]): Promise<Owners> {
    if (next === undefined) {
      const wanted = new Set<string>()
      const owners = running.then(() => {
        next = undefined
        return readOwners(proc, wanted).catch((): Owners => new Map())
      })
      next = { wanted, owners }
      running = owners
    }
    for (const row of rows) next.wanted.add(row)
    return next.owners
  }

  return async connection => {
    const rows = rowsOf(connection)
    for (let attempt = 0; attempt < ATTEMPTS && rows.length > 0; attempt++) {
      const owners = await ownersOf(rows)
      const [uid, ...others] = new Set(rows.flatMap(row => owners.get(row) ?? []))
      if (uid !== undefined) return others.length > 0 || (await mayBeUnmapped(proc, uid)) ? undefined : uid
    }
    return undefined
  }
}

/** The owner uids of open sockets, keyed by the `LOCAL REMOTE` address pair in /proc/net/tcp format. */
type Owners = ReadonlyMap<string, readonly number[]>

async function readOwners(proc: string, wanted: ReadonlySet<string>): Promise<Owners> {
  const owners = new Map<string, number[]>()
  for (const table of ['net/tcp', 'net/tcp6']) {
    try {
      for await (const line of createInterface({ input: createReadStream(join(proc, table)) })) {
        const [, local, remote, state, , , , uid, , inode] = line.trim().split(/ +/, 10)
        const row = `${local} ${remote}`
        // Skip sockets without an inode: their process has closed them, and the kernel lists them as owned by root.
        if (wanted.has(row) && state === ESTABLISHED && Number(inode) > 0)
          owners.set(row, [...(owners.get(row) ?? []), Number(uid)])
      }
    } catch (error) {
      // Ignore a missing file: a kernel without IPv6 has no /proc/net/tcp6.
      if ((error as NodeJS.ErrnoException).code !== 'ENOENT') throw error
    }
  }
  return owners
}

const V6_LOOPBACK = [...Array<number>(15).fill(0), 1]
const V4_MAPPED_PREFIX = [...Array<number>(10).fill(0), 0xff, 0xff]

/**
 * Returns the address pairs under which /proc/net may list the client's socket. An IPv4 connection has two, because the
 * client may use an IPv6 socket with IPv4-mapped addresses.
 */
function rowsOf({ remoteAddress = '', remotePort, localAddress = '', localPort }: Connection): string[] {
  if (remotePort === undefined || localPort === undefined) return []
  const row = (from: readonly number[], to: readonly number[]): string =>
    `${endpoint(from, remotePort)} ${endpoint(to, localPort)}`
  if (remoteAddress === '::1' && localAddress === '::1') return [row(V6_LOOPBACK, V6_LOOPBACK)]
  if (!isIPv4(remoteAddress) || !isIPv4(localAddress)) return []
  const [from, to] = [remoteAddress.split('.').map(Number), localAddress.split('.').map(Number)]
  return [row(from, to), row([...V4_MAPPED_PREFIX, ...from], [...V4_MAPPED_PREFIX, ...to])]
}

/** Formats an address and port as in /proc/net/tcp: hex, in 32-bit words of the host's byte order. */
function endpoint(address: readonly number[], port: number): string {
  const bytes = Buffer.from(address)
  if (endianness() === 'LE') bytes.swap32()
  return `${bytes.toString('hex')}:${port.toString(16).padStart(4, '0')}`.toUpperCase()
}

/** True if `uid` may be the overflow uid, which stands for every user outside this namespace (user_namespaces(7)). */
async function mayBeUnmapped(proc: string, uid: number): Promise<boolean> {
  const read = (file: string, otherwise: string): Promise<string> =>
    readFile(join(proc, file), 'utf8').catch(() => otherwise)
  if (uid !== Number(await read('sys/kernel/overflowuid', '65534'))) return false
  return !/^\s*0\s+0\s+4294967295\s*$/.test(await read('self/uid_map', ''))
}
