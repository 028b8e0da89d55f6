import { once } from 'node:events'
import { createServer } from 'node:http'
import { type AddressInfo, connect, type Socket } from 'node:net'
import { expect, onTestFinished, test } from 'vitest'
import { evictBeyond } from '../../../../daemon/api/http/connections.ts'

/** Starts a server that allows three connections and never finishes a response. */
async function serve(
  sparesBusy: boolean,
): Promise<(method?: string) => Promise<{ socket: Socket; closed: Promise<unknown> }>> {
  const server = createServer()
  evictBeyond(server, 3, { sparesBusy })
  await once(server.listen(0, '127.0.0.1'), 'listening')
  onTestFinished(() => server.close().closeAllConnections())
  return async method => {
    const socket = connect((server.address() as AddressInfo).port, '127.0.0.1').resume()
    const closed = once(socket, 'close')
    if (method !== undefined) socket.write(`${method} / HTTP/1.1\r\nhost: x\r\n\r\n`)
    await once(server, method === undefined ? 'connection' : 'request')
    return { socket, closed }
  }
}

test('at the connection limit, evicts idle connections first, then GET requests, and POST requests last', async () => {
  const open = await serve(false)
  const [change, stream, idle] = [await open('POST'), await open('GET'), await open()]
  await open('POST')
  await idle.closed
  expect(stream.socket.closed).toBe(false)
  await open('POST')
  await stream.closed
  expect(change.socket.closed).toBe(false)
})

test('can be configured to refuse new connections at the limit instead of closing busy ones', async () => {
  const open = await serve(true)
  const busy = [await open('GET'), await open('GET'), await open('GET')]
  await (await open()).closed
  expect(busy.filter(({ socket }) => socket.closed)).toEqual([])
})
