import { spawnSync } from 'node:child_process'
import { once } from 'node:events'
import { mkdtemp, rm, stat, writeFile } from 'node:fs/promises'
import { createServer, type IncomingMessage, request } from 'node:http'
import { connect, createServer as createSocketServer } from 'node:net'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { text } from 'node:stream/consumers'
import pino from 'pino'
import { Registry } from 'prom-client'
import { afterEach, beforeEach, expect, test } from 'vitest'
import { type Api, createApi } from '../../../../daemon/api/http/index.ts'
import { ROUTES } from '../../../../protocol/api/routes.ts'
import { FleetError, HTTP_STATUS } from '../../../../protocol/index.ts'
import { amongCollections } from '../../../support/collect.ts'
import { eventually } from '../../../support/wait.ts'
import { ask, post } from './ask.ts'
import { type Fake, fakeService } from './fake/index.ts'

let dir: string
let fake: Fake
let api: Api
const log = pino({ level: 'silent' })

beforeEach(async () => {
  dir = await mkdtemp(join(tmpdir(), 'fleetd-api-'))
  fake = fakeService()
  api = createApi({ handlers: fake.handlers, log, metrics: async () => new Registry() })
})
afterEach(async () => {
  await api.close()
  await rm(dir, { recursive: true, force: true })
})

const socket = (): string => `unix:${join(dir, 'api.sock')}`

test('the "Prefer: wait" deadline still fires after garbage collection', async () => {
  fake.handlers['GET /v1/ledger/:group'] = (_request, signal) =>
    new Promise((_, fail) =>
      signal.addEventListener('abort', () => fail(new FleetError('no-quorum', 'too few voters answer')), {
        once: true,
      }),
    )
  const address = await api.listen(socket())
  const asked = ask(address, '/v1/ledger/web', { headers: { prefer: 'wait=1' } })
  expect((await amongCollections(asked)).status).toBe(HTTP_STATUS['no-quorum'])
})

test('creates the Unix socket with mode 0600', async () => {
  const address = await api.listen(socket())
  expect((await stat(address.slice(5))).mode & 0o777).toBe(0o600)
  expect((await ask(address, '/v1/info')).status).toBe(200)
})

test('replaces a stale socket left by a killed daemon', async () => {
  const path = join(dir, 'api.sock')
  const server = `require('net').createServer().listen(${JSON.stringify(path)}, () => process.kill(process.pid, 'SIGKILL'))`
  spawnSync(process.execPath, ['-e', server])
  expect((await stat(path)).isSocket()).toBe(true)
  await api.listen(`unix:${path}`)
  expect((await ask(`unix:${path}`, '/v1/info')).status).toBe(200)
})

test('refuses to take over a socket that another daemon is listening on', async () => {
  await api.listen(socket())
  const second = createApi({ handlers: fake.handlers, log })
  await expect(second.listen(socket())).rejects.toMatchObject({
    code: 'conflict',
    message: expect.stringContaining('another daemon'),
  })
  await second.close()
  expect((await ask(socket(), '/v1/info')).status).toBe(200)
})

test('refuses to replace a regular file at the socket path', async () => {
  const path = join(dir, 'api.sock')
  await writeFile(path, 'precious')
  await expect(api.listen(`unix:${path}`)).rejects.toMatchObject({ code: 'conflict' })
})

test('rejects a socket path that is too long', async () => {
  await expect(api.listen(`unix:${join(dir, 'x'.repeat(120))}`)).rejects.toThrow(/bytes long, but the system allows/)
})

test('refuses to listen on a port in use or on a non-loopback address', async () => {
  const other = createSocketServer()
  await new Promise<void>(done => void other.listen(0, '127.0.0.1', done))
  const { port } = other.address() as { port: number }
  await expect(api.listen(`127.0.0.1:${port}`)).rejects.toThrow(/the address is already in use/)
  await new Promise(done => void other.close(done))
  await expect(api.listen('0.0.0.0:0')).rejects.toMatchObject({ code: 'bad-input' })
})

test('blocks DNS rebinding by rejecting a non-loopback Host header', async () => {
  const address = await api.listen('127.0.0.1:0')
  for (const host of ['evil.example', 'evil.example:80', '127.0.0.1.evil.example', 'localhost.evil', '192.0.2.1']) {
    const answer = await ask(address, '/v1/info', { headers: { host } })
    expect(answer.status).toBe(403)
    expect(answer.body).not.toContain(fake.id)
  }
  expect((await ask(address, '/v1/info')).status).toBe(200)
  expect((await ask(address, '/v1/info', { headers: { host: 'localhost:1' } })).status).toBe(200)
})

test('rejects cross-origin POST requests', async () => {
  const address = await api.listen('127.0.0.1:0')
  const headers = { origin: 'https://evil.example' }
  expect((await ask(address, '/v1/leave', { method: 'POST', headers })).status).toBe(403)
  expect(fake.left).toBe(false)
  const text = await ask(address, '/v1/tags', {
    method: 'POST',
    headers: { 'content-type': 'text/plain' },
    body: '{"set":{}}',
  })
  expect(text.status).toBe(400)
  expect(text.type).not.toContain('access-control')
})

test('rejects an oversized request body with 413', async () => {
  const address = await api.listen(socket())
  const answer = await post(address, '/v1/tags', { set: { a: 'x'.repeat(20_000) } })
  expect(answer.status).toBe(413)
  expect(answer.json().code).toBe('too-large')
})

test.each([
  ['invalid JSON', '/v1/tags', '{'],
  ['an unknown field', '/v1/tags', '{"sett":{}}'],
  ['a statement that is not base64url', '/v1/policy', '{"statement":"***"}'],
  ['a relative path', '/v1/images/build', '{"path":"x","name":"a","version":"b","kind":"tree"}'],
  ['a __proto__ key', '/v1/tags', '{"__proto__":{"set":{}}}'],
])('rejects %s with a 400 problem+json response', async (_, path, body) => {
  const answer = await post(await api.listen(socket()), path, body)
  expect(answer.status).toBe(400)
  expect(answer.type).toContain('application/problem+json')
  expect(answer.json()).toMatchObject({ type: 'about:blank', code: 'bad-input', status: 400 })
})

test('returns routing errors as problem+json', async () => {
  const address = await api.listen(socket())
  for (const path of [`/v1/images/${'x'.repeat(400)}`, '/v1/images/%ff', '/v1/images/%zz', '/v1/nothing'])
    expect((await ask(address, path)).json(), path).toMatchObject({ type: 'about:blank', status: expect.any(Number) })
})

test("preserves the code, message and details of a handler's error", async () => {
  const address = await api.listen(socket())
  fake.failNext = new FleetError('conflict', 'generation 8 is active', { detail: { generation: 8 } })
  const answer = await ask(address, '/v1/info')
  expect(answer.status).toBe(409)
  expect(answer.json()).toMatchObject({
    code: 'conflict',
    detail: 'generation 8 is active',
    particulars: { generation: 8 },
  })
  expect((await ask(address, '/v1/nothing')).json().code).toBe('not-found')
  expect((await ask(address, '/v1/policy')).json().code).toBe('unclaimed')
})

test('a stream that fails before its first update returns an HTTP error', async () => {
  const address = await api.listen(socket())
  const early = await post(address, '/v1/images/nothing/fetch', {})
  expect(early.status).toBe(404)
  await fake.handlers['POST /v1/images/build'](
    { body: { path: '/x', name: 'a', version: '1', kind: 'tree', labels: {}, provenance: {} } },
    async () => undefined,
    AbortSignal.timeout(1_000),
  )
  const whole = await post(address, '/v1/images/a:1/fetch', {})
  expect(whole.type).toBe('text/event-stream')
  const events = [...whole.body.matchAll(/id: (\d+)\nevent: (\w+)/g)].map(([, id, event]) => `${id} ${event}`)
  expect(events).toEqual(['1 update', '2 result'])
})

test('ends a stream with a "problem" error event if the handler fails after sending an update', async () => {
  let fail!: (error: Error) => void
  fake.handlers['POST /v1/images/:ref/fetch'] = (_request, update) => {
    void update({ done: 1, total: 2, reused: 0, rate: 1, etaSeconds: 1, peers: 1 })
    return new Promise((_, reject) => (fail = reject))
  }
  const socketPath = (await api.listen(socket())).slice(5)
  const headers = { 'content-type': 'application/json' }
  const asked = request({ socketPath, method: 'POST', path: '/v1/images/a:1/fetch', headers, agent: false }).end('{}')
  const [response] = (await once(asked, 'response')) as [IncomingMessage]
  expect(response.statusCode).toBe(200)
  fail(new FleetError('no-space', 'the disk is full'))
  const events = [...(await text(response)).matchAll(/event: (\w+)\ndata: (.*)/g)]
  expect(events.map(([, event, data]) => [event, JSON.parse(data!)])).toMatchObject([
    ['update', { done: 1 }],
    ['problem', { code: 'no-space', detail: 'the disk is full' }],
  ])
})

test('aborts the handler when the client disconnects mid-stream', async () => {
  const address = await api.listen(socket())
  const asked = request({ socketPath: address.slice(5), path: '/v1/rollouts/web/watch', agent: false })
  await new Promise<void>(done => {
    asked.once('response', response => response.once('data', () => done()))
    asked.end()
  })
  asked.destroy()
  await eventually('the watch to end', () => fake.aborted === 1)
})

test('does not start watching a rollout for a client that disconnects while the API routes are loading', async () => {
  let watches = 0
  fake.handlers['GET /v1/rollouts/:group/watch'] = () => new Promise(() => watches++)
  let finishLoading: ((registry: Registry) => void) | undefined
  api = createApi({ handlers: fake.handlers, log, metrics: () => new Promise(resolve => (finishLoading = resolve)) })
  const address = await api.listen(socket())
  const client = connect(address.slice(5)).resume()
  client.end('GET /v1/rollouts/web/watch HTTP/1.1\r\nhost: localhost\r\n\r\n')
  await once(client, 'close')
  await eventually('the routes to be loading', () => finishLoading !== undefined)
  finishLoading!(new Registry())
  expect((await ask(address, '/healthz')).status).toBe(200)
  expect(watches).toBe(0)
})

test('answers a client that half-closes the connection after sending its request, as socat does', async () => {
  const address = await api.listen(socket())
  await ask(address, '/healthz')
  const client = connect(address.slice(5)).end('GET /healthz HTTP/1.0\r\n\r\n')
  expect(await text(client)).toContain('{"ok":true}')
})

test('a stream sends only the latest update when several are waiting to be sent', async () => {
  const { serveStream } = await import('../../../../daemon/api/http/stream.ts')
  const server = createServer((_request, response) => {
    void serveStream<number>(response, new AbortController().signal, async update => {
      for (let i = 0; i < 10_000; i++) update(i)
      return 'end'
    })
  })
  await new Promise<void>(done => void server.listen(0, '127.0.0.1', done))
  const { port } = server.address() as { port: number }
  const { body } = await ask(`127.0.0.1:${port}`, '/')
  expect([...body.matchAll(/event: update\ndata: (\d+)/g)].map(match => match[1])).toEqual(['9999'])
  expect(body).toContain('event: result\ndata: "end"')
  await new Promise(done => void server.close(done))
})

test('a lossless stream sends every update, and ends with an error if the client stops reading', async () => {
  const { serveStream } = await import('../../../../daemon/api/http/stream.ts')
  let told = 0
  let cut = false
  const server = createServer((incoming, response) => {
    const signal = new AbortController().signal
    const run = async (update: (update: unknown) => void): Promise<unknown> => {
      for (let i = 0; i < 10_000; i++) update(i)
      if (incoming.url === '/short') return 'end'
      while (!response.writableEnded) {
        update('x'.repeat(64 * 1024))
        told += 1
        await new Promise(done => setImmediate(done))
      }
      cut = true
      return undefined
    }
    void serveStream<unknown>(response, signal, run, { lossless: true })
  })
  await new Promise<void>(done => void server.listen(0, '127.0.0.1', done))
  const { port } = server.address() as { port: number }
  const { body } = await ask(`127.0.0.1:${port}`, '/short')
  expect([...body.matchAll(/event: update\ndata: (\d+)/g)].map(match => Number(match[1]))).toEqual(
    Array.from({ length: 10_000 }, (_, i) => i),
  )
  expect(body).toContain('event: result\ndata: "end"')

  const asked = request({ host: '127.0.0.1', port, path: '/long', agent: false })
  const slow = await new Promise<NodeJS.ReadableStream>(done => {
    asked.once('response', done)
    asked.end()
  })
  await eventually('the cut', () => cut, { everyMs: 5 })
  let text = ''
  for await (const part of slow) text += String(part)
  expect([...text.matchAll(/event: update\ndata: "x/g)]).toHaveLength(told)
  expect(text).toMatch(/event: problem\ndata: .*"code":"unavailable".*\n\n$/)
  await new Promise(done => void server.close(done))
})

test('a lossless stream applies backpressure so that a slow client gets every update', async () => {
  const { serveStream } = await import('../../../../daemon/api/http/stream.ts')
  const COUNT = 2_000
  let made = 0
  const server = createServer((_request, response) => {
    void serveStream<{ index: number; filler: string }>(
      response,
      new AbortController().signal,
      async update => {
        for (; made < COUNT; made++) await update({ index: made, filler: 'x'.repeat(10_000) })
        return 'end'
      },
      { lossless: true },
    )
  })
  await new Promise<void>(done => void server.listen(0, '127.0.0.1', done))
  const { port } = server.address() as { port: number }
  const response = await new Promise<IncomingMessage>(done => request({ port, agent: false }, done).end())
  response.pause()
  // Wait until full socket buffers block the producer, which shows as the same count on two consecutive polls.
  let before = -1
  await eventually('the source to be held back', () => {
    const still = made > 0 && made === before
    before = made
    return still
  })
  expect(made).toBeLessThan(COUNT)
  let body = ''
  for await (const part of response) body += part
  const indexes = [...body.matchAll(/"index":(\d+)/g)].map(match => Number(match[1]))
  expect(indexes).toEqual(Array.from({ length: COUNT }, (_, index) => index))
  await new Promise(done => void server.close(done))
})

test('fires and streams user events with base64url payloads, and rejects invalid events', async () => {
  const address = await api.listen(socket())
  fake.authority = undefined
  const fired = await post(address, '/v1/events', { name: 'deploy', payload: 'djI', coalesce: true })
  expect(fired.json()).toMatchObject({ author: fake.id, seq: 1, cursor: 1 })
  expect(fake.events[0]).toMatchObject({ payload: Uint8Array.from(Buffer.from('v2')), coalesce: true })
  fake.deliver('second')
  const { body } = await ask(address, '/v1/events?since=0')
  expect([...body.matchAll(/event: (\w+)\ndata: (.*)/g)].map(match => [match[1], JSON.parse(match[2]!)])).toMatchObject(
    [
      ['update', { cursor: 1, payload: 'djI' }],
      ['update', { cursor: 2, payload: '' }],
      ['result', { cursor: 2 }],
    ],
  )
  for (const bad of [
    { name: '' },
    { name: 'a', payload: '!' },
    { name: 'a\u0000' },
    { name: 'a', payload: 'A'.repeat(87_400) },
  ])
    expect((await post(address, '/v1/events', bad)).status, JSON.stringify(bad).slice(0, 40)).toBe(400)
})

test('ends open streams and removes the socket on close', async () => {
  const address = await api.listen(socket())
  const watching = ask(address, '/v1/rollouts/web/watch').catch(error => error as Error)
  await eventually('the stream to be open', async () => (await ask(address, '/healthz')).status === 200)
  await api.close()
  await watching
  await expect(stat(address.slice(5))).rejects.toThrow()
  expect(api.addresses()).toEqual([])
})

test('serves /healthz, /readyz and /metrics', async () => {
  const address = await api.listen(socket())
  expect((await ask(address, '/healthz')).status).toBe(200)
  expect((await ask(address, '/readyz')).status).toBe(503)
  expect((await ask(address, '/metrics')).type).toContain('text/plain')
})

test('the OpenAPI document lists every route with its parameters and body', async () => {
  const address = await api.listen(socket())
  const description = JSON.parse((await ask(address, '/v1/openapi.json')).body) as {
    openapi: string
    paths: Record<string, Record<string, { parameters: { name: string }[]; requestBody?: unknown }>>
  }
  expect(description.openapi).toBe('3.1.0')
  for (const [name, route] of Object.entries(ROUTES)) {
    const [method, path] = name.split(' ') as [string, string]
    const operation = description.paths[path.replaceAll(/:(\w+)/g, '{$1}')]?.[method.toLowerCase()]
    expect(operation, name).toBeDefined()
    expect(operation?.requestBody !== undefined, name).toBe('body' in route)
  }
  const draft = description.paths['/v1/rollouts/{group}/draft']?.get
  expect(draft?.parameters.map(parameter => parameter.name)).toEqual([
    'group',
    'layer',
    'image',
    'coordination',
    'placement',
    'assignment',
    'allowDataLoss',
    'moveData',
    'supersedes',
    'select',
  ])
})
