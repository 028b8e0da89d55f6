import dns from 'node:dns'
import { once } from 'node:events'
import { connect } from 'node:net'
import { Worker } from 'node:worker_threads'
import { onTestFinished, vi } from 'vitest'

/** Listens with room for two waiting connections, accepts none until `gate` opens, and then forwards each. */
const RELAY = `
const { connect, createServer } = require('node:net')
const { parentPort, workerData: { host, port, gate } } = require('node:worker_threads')
const server = createServer(client => {
  const upstream = connect(port, '127.0.0.1').on('error', () => client.destroy())
  client.on('error', () => upstream.destroy()).pipe(upstream).pipe(client)
})
server.listen({ host, port, backlog: 1 }, () => {
  parentPort.postMessage('listening')
  Atomics.wait(gate, 0, 0)
})`

type LookupCallback = (error: Error | null, addresses?: dns.LookupAddress[]) => void

/**
 * Until the test ends, gives every name an IPv4 address that leads to 127.0.0.1:`port`, and an IPv6 address that leads
 * nowhere. Every handshake takes a second, because the kernel drops the first SYN while the listen queue is full.
 */
export function useSlowLink(port: number): void {
  const relays: Worker[] = []
  async function answerSlowly(answer: LookupCallback): Promise<void> {
    const host = `127.0.0.${relays.length + 2}`
    const gate = new Int32Array(new SharedArrayBuffer(4))
    const relay = new Worker(RELAY, { eval: true, workerData: { host, port, gate } })
    relays.push(relay)
    await once(relay, 'message')
    const waiting = [connect(port, host), connect(port, host)]
    await Promise.all(waiting.map(socket => once(socket, 'connect')))
    answer(null, [
      { address: host, family: 4 },
      { address: '::1', family: 6 },
    ])
    // The client has sent its first SYN by then.
    setImmediate(() => {
      for (const socket of waiting) socket.destroy()
      Atomics.store(gate, 0, 1)
      Atomics.notify(gate, 0)
    })
  }
  const resolve = (_name: string, _options: object, answer: LookupCallback): void =>
    void answerSlowly(answer).catch(answer)
  const lookup = vi.spyOn(dns, 'lookup').mockImplementation(resolve as typeof dns.lookup)
  onTestFinished(async () => {
    lookup.mockRestore()
    await Promise.all(relays.map(relay => relay.terminate()))
  })
}
