import { randomBytes } from 'node:crypto'
import { once } from 'node:events'
import { type AddressInfo, connect, createServer, type Socket } from 'node:net'
import { expect, onTestFinished, test } from 'vitest'
import { readIntoSharedBuffer } from '../../../../../daemon/network/libp2p/patches/read-buffer.ts'

async function connected(): Promise<[dialled: Socket, accepted: Socket]> {
  const server = createServer().listen(0, '127.0.0.1')
  await once(server, 'listening')
  const dialled = connect((server.address() as AddressInfo).port, '127.0.0.1')
  const [accepted] = (await once(server, 'connection')) as [Socket]
  server.close()
  onTestFinished(() => void [dialled.destroy(), accepted.destroy()])
  return [dialled, accepted]
}

test('a socket that reads into the shared buffer delivers all data and EOF despite repeated pauses', async () => {
  const [dialled, accepted] = await connected()
  const sent = randomBytes(1_000_000)
  const received: Buffer[] = []
  const isShared = readIntoSharedBuffer(accepted, bytes => {
    received.push(Buffer.from(bytes))
    accepted.pause()
    setImmediate(() => accepted.resume())
  })
  expect(isShared).toBe(true)
  accepted.resume()
  dialled.end(sent)
  await once(accepted, 'end')
  expect(Buffer.concat(received).equals(sent)).toBe(true)
})

test('does not switch a socket with unread data to the shared buffer', async () => {
  const [dialled, accepted] = await connected()
  dialled.write('early')
  await once(accepted, 'readable')
  expect(readIntoSharedBuffer(accepted, () => {})).toBe(false)
  expect(String(accepted.read())).toBe('early')
})
