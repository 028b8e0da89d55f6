import { mkdtempSync, rmSync } from 'node:fs'
import { createServer, type RequestListener } from 'node:http'
import { Socket } from 'node:net'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { expect, onTestFinished, test, vi } from 'vitest'
import { createClient } from '../../../cli/connection/client.ts'

async function clientOf(daemon: RequestListener, timeout: number) {
  const dir = mkdtempSync(join(tmpdir(), 'fleetd-client-'))
  const path = join(dir, 'api.sock')
  const server = createServer(daemon)
  await new Promise<void>(resolve => server.listen(path, resolve))
  onTestFinished(async () => {
    server.closeAllConnections()
    await new Promise(resolve => server.close(resolve))
    rmSync(dir, { recursive: true })
  })
  return createClient({ endpoint: { address: `unix:${path}` }, timeout, signal: new AbortController().signal })
}

test('reports an unfinished response as a timeout, and not as an unreachable daemon', async () => {
  const client = await clientOf((_request, response) => {
    response.writeHead(200, { 'content-type': 'application/json' })
    response.write('{"members":[')
  }, 200)
  await expect(client.call('GET /v1/members')).rejects.toMatchObject({ code: 'timeout' })
})

test('writes nothing after a large request body, since the daemon may have closed the connection', async () => {
  const client = await clientOf((request, response) => request.resume().once('end', () => response.end('{}')), 20_000)
  const write = vi.spyOn(Socket.prototype, 'write')
  onTestFinished(() => write.mockRestore())
  const body = Buffer.alloc(2 ** 21)
  expect(await client.call('POST /v1/events', { body })).toEqual({})
  const socket = write.mock.contexts[write.mock.calls.findIndex(([chunk]) => chunk === body)]
  const sizes = write.mock.calls.filter((_, at) => write.mock.contexts[at] === socket).map(([chunk]) => chunk.length)
  expect(sizes.at(-1)).toBe(body.length)
})
