import { once } from 'node:events'
import { type AddressInfo, createServer, type Socket } from 'node:net'
import { PassThrough, Readable } from 'node:stream'
import { connect } from 'node:tls'
import { afterEach, beforeEach, expect, onTestFinished, test, vi } from 'vitest'
import { type StartCommand, serveSession } from '../../../../daemon/rollout/jobs/session.ts'
import { FleetError, generateKeyPair } from '../../../../protocol/index.ts'
import { RUN_PSK, RUN_TLS, runFrame, runMessages, runReplySchema } from '../../../../protocol/rollouts/run-session.ts'

const AN_HOUR_MS = 3_600_000

beforeEach(() => void vi.useFakeTimers({ toFake: ['setTimeout', 'clearTimeout'] }))
afterEach(() => void vi.useRealTimers())

/** Runs a remote command session until the host's final message arrives, and leaves the client's socket open. */
async function untilLastReply(start: StartCommand) {
  const server = createServer().listen(0, '127.0.0.1')
  onTestFinished(() => void server.close())
  await once(server, 'listening')
  const { port } = server.address() as AddressInfo
  const client = connect({
    ...RUN_TLS,
    host: '127.0.0.1',
    port,
    pskCallback: () => RUN_PSK,
    checkServerIdentity: () => undefined,
  })
  client.on('error', () => undefined)
  onTestFinished(() => void client.destroy())
  const [stream] = (await once(server, 'connection')) as [Socket]
  const served = serveSession(stream, generateKeyPair(), start)
  client.write(runFrame({ type: 'start', order: new Uint8Array(1), proof: '', terminal: null }))
  for await (const last of runMessages(client.iterator({ destroyOnReturn: false }), runReplySchema))
    if (last.type === 'ended' || last.type === 'problem') return { last, stream, client, served }
  throw new Error('the session has no last message')
}

test('the host stays connected while a slow client has yet to read the output of a finished command', async () => {
  const { last, stream, client, served } = await untilLastReply(async () => ({
    stdin: new PassThrough(),
    stdout: Readable.from([Buffer.from('a dump')]),
    stderr: Readable.from([]),
    resize: vi.fn(),
    stop: vi.fn(),
    result: Promise.resolve({ outcome: 'exited', code: 0 }),
  }))
  expect(last.type).toBe('ended')
  await vi.advanceTimersByTimeAsync(AN_HOUR_MS)
  expect(stream.destroyed).toBe(false)
  client.destroy()
  await served
  expect(stream.destroyed).toBe(true)
})

test('the host disconnects a client that stays connected after its command was refused', async () => {
  const { last, stream } = await untilLastReply(() => Promise.reject(new FleetError('refused', 'no')))
  expect(last.type).toBe('problem')
  await vi.advanceTimersByTimeAsync(AN_HOUR_MS)
  expect(stream.destroyed).toBe(true)
})
