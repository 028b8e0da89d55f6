import { connect, createServer, type Socket } from 'node:net'
import type { Address } from '../../../protocol/index.ts'

/**
 * Starts a loopback TCP proxy in front of a member. A test can reset the dialler's or the listener's socket while the
 * other socket stays open.
 */
export async function createProxy([target]: readonly Address[]) {
  const pairs: { dialer: Socket; listener: Socket }[] = []
  const server = createServer(dialer => {
    const listener = connect(Number(target?.split('/').at(-1)), '127.0.0.1')
    for (const socket of [dialer, listener]) socket.setNoDelay().on('error', () => {})
    dialer.on('data', data => listener.write(data))
    listener.on('data', data => dialer.write(data))
    pairs.push({ dialer, listener })
  })
  await new Promise<void>(done => server.listen(0, '127.0.0.1', done))
  return {
    address: `/ip4/127.0.0.1/tcp/${(server.address() as { port: number }).port}` as Address,
    cutTowards(side: 'dialer' | 'listener') {
      for (const pair of pairs) pair[side].resetAndDestroy()
    },
    /** Closes both sides gracefully (FIN), as the kernel does for a killed process that has no unread data. */
    end() {
      for (const pair of pairs) for (const socket of Object.values(pair)) socket.end()
    },
    close() {
      for (const { dialer, listener } of pairs) {
        dialer.destroy()
        listener.destroy()
      }
      return new Promise(done => server.close(done))
    },
  }
}
