import { mkdtempSync, rmSync } from 'node:fs'
import { createServer } from 'node:http'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { expect, test } from 'vitest'
import { createClient } from '../../cli/client.ts'

test('an answer whose rest does not come is late, and not one of a daemon that cannot be reached', async () => {
  const dir = mkdtempSync(join(tmpdir(), 'fleetd-client-'))
  const path = join(dir, 'api.sock')
  const server = createServer((_request, response) => {
    response.writeHead(200, { 'content-type': 'application/json' })
    response.write('{"members":[')
  })
  await new Promise<void>(resolve => server.listen(path, resolve))
  try {
    const client = createClient({
      endpoint: { address: `unix:${path}` },
      timeout: 200,
      signal: new AbortController().signal,
    })
    await expect(client.call('GET /v1/members')).rejects.toMatchObject({ code: 'timeout' })
  } finally {
    server.closeAllConnections()
    await new Promise(resolve => server.close(resolve))
    rmSync(dir, { recursive: true })
  }
})
