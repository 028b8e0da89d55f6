import { once } from 'node:events'
import { createServer } from 'node:http'
import { type AddressInfo, connect, type Socket } from 'node:net'
import { expect, onTestFinished, test } from 'vitest'
import { evictBeyond } from '../../../../daemon/api/http/connections.ts'

/** A server of three connections that never finishes a response. */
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

test('a full server closes an idle connection for a new one, then a stream, before one that changes something', async () => {
  const open = await serve(false)
  const [change, stream, idle] = [await open('POST'), await open('GET'), await open()]
  await open('POST')
  await idle.closed
  expect(stream.socket.closed).toBe(false)
  await open('POST')
  await stream.closed
  expect(change.socket.closed).toBe(false)
})

test('a stranger cannot end a request in progress', async () => {
  const open = await serve(true)
  const busy = [await open('GET'), await open('GET'), await open('GET')]
  await (await open()).closed
  expect(busy.filter(({ socket }) => socket.closed)).toEqual([])
})
