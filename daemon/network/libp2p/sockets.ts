import { subscribe, unsubscribe } from 'node:diagnostics_channel'
import { isIP, type Socket } from 'node:net'
import type { Logger } from 'pino'
import { isOurs } from '../addresses/interfaces.ts'

/**
 * The minimum number of tracked sockets at which closed ones are removed from the set. Such a sweep is cheaper than a
 * close listener on each socket.
 */
const SWEEP_AT = 64

/** Tracks this process's TCP sockets. */
export interface Sockets {
  /**
   * Destroys connections bound to an address that this host no longer has, so that their peers are dialled again. TCP
   * would take 15 minutes to detect that the connections are dead.
   */
  endStranded(): Promise<void>
  close(): void
}

/**
 * Tracks sockets opened from now on. Uses Node.js's diagnostics channels, because libp2p does not expose its sockets.
 */
export function followSockets(log: Logger): Sockets {
  // Hold sockets weakly: a closed one would retain its whole libp2p connection.
  const followed = new Set<WeakRef<Socket>>()
  let sweepAt = SWEEP_AT
  const onSocket = (message: unknown): void => {
    const { socket } = message as { socket?: Socket }
    if (socket === undefined) return
    followed.add(new WeakRef(socket))
    if (followed.size < sweepAt) return
    for (const each of followed) if (each.deref()?.destroyed !== false) followed.delete(each)
    sweepAt = SWEEP_AT + 2 * followed.size
  }
  const channels = ['net.client.socket', 'net.server.socket']
  for (const channel of channels) subscribe(channel, onSocket)
  return {
    async endStranded() {
      const at = new Map<string, Socket[]>()
      for (const each of followed) {
        const socket = each.deref()
        if (socket === undefined || socket.destroyed) continue
        const address = plain(socket.localAddress)
        if (address !== undefined) at.set(address, [...(at.get(address) ?? []), socket])
      }
      for (const [address, sockets] of at) {
        if (await isOurs(address)) continue
        log.info({ address, connections: sockets.length }, `this host has lost the address ${address}`)
        const gone = Object.assign(new Error(`this host has lost the address ${address}`), { code: 'ECONNRESET' })
        for (const socket of sockets) socket.destroy(gone)
      }
    },
    close() {
      for (const channel of channels) unsubscribe(channel, onSocket)
    },
  }
}

/** Strips the IPv4-mapped prefix from a local address. Returns undefined for Unix, unconnected and loopback sockets. */
function plain(address: string | undefined): string | undefined {
  const bare = address?.replace(/^::ffff:(?=\d+\.)/i, '')
  if (bare === undefined || isIP(bare) === 0 || bare.startsWith('127.') || bare === '::1') return undefined
  // A link-local address cannot be checked without its interface.
  return /^fe[89ab]/i.test(bare) ? undefined : bare
}
