import { once } from 'node:events'
import { createServer, type ServerResponse } from 'node:http'
import { join } from 'node:path'
import { expect, onTestFinished, test, vi } from 'vitest'
import { createContext, type Terminal } from '../../../cli/context.ts'
import { signal, workspace } from '../images/build/support.ts'

test('a long-running API call does not time out, and prints progress even without a TTY', async () => {
  const path = join(workspace(), 'api.sock')
  const server = createServer().listen(path)
  onTestFinished(() => void server.close())
  vi.useFakeTimers({ toFake: ['setTimeout', 'clearTimeout', 'setInterval', 'clearInterval', 'performance'] })
  onTestFinished(() => void vi.useRealTimers())
  const written: string[] = []
  const terminal = { ...process, stderr: { write: (text: string) => written.push(text) } } as unknown as Terminal
  const { client } = createContext({ api: `unix:${path}`, format: 'text', color: false }, terminal, signal)

  const answer = client.call('POST /v1/drift', { body: {} })
  const [, response] = (await once(server, 'request')) as [unknown, ServerResponse]
  vi.advanceTimersByTime(25_000)
  response.end('{"layers":[]}')
  expect(await answer).toEqual({ layers: [] })
  vi.advanceTimersByTime(25_000)
  expect(written).toEqual(['scanning for drift: 10 s\n', 'scanning for drift: 20 s\n'])
})
