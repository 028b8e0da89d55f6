// The host's listening sockets and the processes that hold them, from /proc.
import { readdirSync, readlinkSync } from 'node:fs'
import { open, readFile } from 'node:fs/promises'
import { isIP, SocketAddress } from 'node:net'
import { endianness, networkInterfaces } from 'node:os'
import { setImmediate as nextTurn } from 'node:timers/promises'
import { listProcesses, type ProcessInfo, processInfo } from '../process/process-table.ts'

export interface Listener {
  readonly address: string
  readonly port: number
  readonly inode: string
  readonly uid: number
}

/** The state of a socket that accepts any peer. */
const LISTENING = { tcp: '0A', udp: '07' }
const UNIX_LISTENING = '00010000'
/**
 * The highest file descriptor searched for listening sockets. A server opens those before it accepts any connection, so
 * their descriptors are low.
 */
const MAX_DESCRIPTOR = 4096

export const isLoopback = (address: string): boolean =>
  address === '::1' || (isIP(address) === 4 && /^127\./.test(address))

export const isLocalAddress = (address: string): boolean =>
  isLoopback(address) ||
  ['localhost', '0.0.0.0', '::'].includes(address) ||
  Object.values(networkInterfaces()).some(list => list?.some(each => each.address === address))

/** Lists the listeners in the network namespace of a process. */
export const tcpListeners = (pid: number | 'self' = 'self'): Promise<Listener[]> => listenersOf('tcp', pid)

export const udpListeners = (): Promise<Listener[]> => listenersOf('udp', 'self')

async function listenersOf(protocol: 'tcp' | 'udp', pid: number | 'self'): Promise<Listener[]> {
  const listeners: Listener[] = []
  for (const table of [protocol, `${protocol}6`]) {
    const file = await open(`/proc/${pid}/net/${table}`).catch(() => undefined)
    try {
      for await (const line of file?.readLines({ autoClose: false }) ?? []) {
        const [row, local = '', , state, , , , uid, , inode = ''] = line.trim().split(/\s+/)
        if (row === 'sl') continue
        // The kernel lists the TCP listeners before the connections.
        if (state !== LISTENING[protocol] && protocol === 'tcp') break
        if (state !== LISTENING[protocol]) continue
        const [address = '', port = ''] = local.split(':')
        listeners.push({ address: addressOf(address), port: Number.parseInt(port, 16), inode, uid: Number(uid) })
      }
    } finally {
      await file?.close()
    }
  }
  return listeners
}

function addressOf(hex: string): string {
  const bytes = Buffer.from(hex, 'hex')
  if (endianness() === 'LE') bytes.swap32()
  if (bytes.length === 4) return bytes.join('.')
  const address = bytes.toString('hex').match(/.{4}/g)!.join(':')
  return new SocketAddress({ address, family: 'ipv6' }).address.replace(/^::ffff:(?=.*\.)/, '')
}

/** The inodes of the listening Unix sockets. */
export async function unixListeners(): Promise<string[]> {
  const rows = (await readFile('/proc/net/unix', 'latin1')).split('\n').map(line => line.split(/\s+/))
  return rows.filter(row => row[3] === UNIX_LISTENING).map(row => row[6]!)
}

/** Returns the listeners that would get a connection to this address and port. An exact address beats a wildcard. */
export function answering(listeners: readonly Listener[], address: string, port: number): Listener[] {
  const target = { '0.0.0.0': '127.0.0.1', '::': '::1' }[address] ?? address
  for (const bound of isIP(target) === 4 ? [target, '0.0.0.0', '::'] : [target, '::']) {
    const found = listeners.filter(each => each.port === port && each.address === bound)
    if (found.length > 0) return found
  }
  return []
}

function orElse<T>(read: () => T, fallback: T): T {
  try {
    return read()
  } catch {
    return fallback
  }
}

/** The inodes of a process's sockets. Empty if the process has exited or is hidden from the daemon's user. */
export function socketsOf(pid: number): string[] {
  return orElse(() => readdirSync(`/proc/${pid}/fd`), [])
    .filter(fd => Number(fd) <= MAX_DESCRIPTOR)
    .flatMap(fd => /^socket:\[(\d+)\]$/.exec(orElse(() => readlinkSync(`/proc/${pid}/fd/${fd}`), ''))?.[1] ?? [])
}

export async function holderOf(inode: string): Promise<ProcessInfo | undefined> {
  for (const pid of listProcesses()) {
    if (socketsOf(pid).includes(inode)) return processInfo(pid)
    await nextTurn()
  }
  return undefined
}
