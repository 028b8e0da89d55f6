import { createServer, type Server } from 'node:net'
import pino from 'pino'
import { afterEach, beforeEach, describe, expect, onTestFinished, test, vi } from 'vitest'
import { createSerfRpc, type SerfRpc } from '../../../../daemon/api/serf/index.ts'
import { SERF_LIMITS } from '../../../../daemon/api/serf/limits.ts'
import { speedUpTime } from '../../../support/fast-time.ts'
import { memberView } from '../../../support/members.ts'
import { eventually } from '../../../support/wait.ts'
import { greeted, type RawClient, rawClient } from './client.ts'
import { type Fake, fakeBackend, incoming } from './fake-backend.ts'

const log = pino({ level: 'silent' })
const OK = (seq: number | bigint) => ({ Seq: seq, Error: '' })

let fake: Fake
let rpc: SerfRpc
const clients: RawClient[] = []

const serve = async (token?: string): Promise<void> => {
  rpc = await createSerfRpc({ host: '127.0.0.1', port: 0, token, backend: fake.backend, log })
}
const client = async (made: Promise<RawClient> = greeted(rpc.address)): Promise<RawClient> => {
  clients.push(await made)
  return clients.at(-1)!
}

beforeEach(async () => {
  fake = fakeBackend([memberView('alpha', { tags: { role: 'web' } }), memberView('beta')])
  await serve()
})
afterEach(async () => {
  for (const one of clients.splice(0)) one.close()
  await rpc.close()
})

describe('handshake and authentication', () => {
  test('rejects a command before the handshake and closes the connection', async () => {
    speedUpTime()
    const early = await client(rawClient(rpc.address))
    expect(await early.ask('members', 3)).toEqual({ Seq: 3, Error: 'Handshake required' })
    expect(await early.next()).toBeUndefined()
  })

  test('rejects an unsupported handshake version and a repeated handshake', async () => {
    const one = await client(rawClient(rpc.address))
    expect(await one.ask('handshake', 1, { Version: 2 })).toEqual({ Seq: 1, Error: 'Unsupported IPC version' })
    expect(await one.ask('handshake', 2, { Version: 1 })).toEqual(OK(2))
    expect(await one.ask('handshake', 3, { Version: 1 })).toEqual({ Seq: 3, Error: 'Handshake already performed' })
    expect(await one.ask('members', 4)).toEqual(OK(4))
  })

  test('rejects commands until the client authenticates, and keeps the connection open', async () => {
    await rpc.close()
    await serve('correct horse')
    const one = await client()
    expect(await one.ask('event', 1, { Name: 'x', Payload: null, Coalesce: false })).toEqual({
      Seq: 1,
      Error: 'Authentication required',
    })
    expect(await one.ask('auth', 2, { AuthKey: 'correct horse' })).toEqual(OK(2))
    expect(await one.ask('event', 3, { Name: 'x', Payload: null, Coalesce: false })).toEqual(OK(3))
    expect(fake.calls).toEqual([['fire', 'x', '', false]])
  })

  test('closes the connection on a wrong token', async () => {
    speedUpTime()
    await rpc.close()
    await serve('correct horse')
    for (const AuthKey of ['', 'correct', 'correct horsE', 'correct horse ']) {
      const one = await client()
      expect(await one.ask('auth', 2, { AuthKey })).toEqual({ Seq: 2, Error: 'Invalid authentication token' })
      expect(await one.next()).toBeUndefined()
    }
  })

  test.each([
    ['auth', { AuthKey: 'wrong' }],
    ['reboot', undefined],
  ])('ignores further commands on a connection after rejecting its "%s" command', async (command, body) => {
    await rpc.close()
    await serve('correct horse')
    vi.useFakeTimers({ toFake: ['setTimeout', 'clearTimeout'] })
    onTestFinished(() => void vi.useRealTimers())
    const one = await client()
    await one.ask(command, 1, body)
    const next = one.ask('auth', 2, { AuthKey: 'correct horse' })
    // Check that the connection is still open. If the server had closed it, `next` would resolve before a second
    // client could complete its handshake.
    expect(await Promise.race([next, client().then(() => 'open')])).toBe('open')
    vi.advanceTimersByTime(SERF_LIMITS.drainTimeoutMs)
    expect(await next).toBeUndefined()
  })

  test('rejects an unknown command and closes the connection', async () => {
    speedUpTime()
    const one = await client()
    expect(await one.ask('reboot', 9)).toEqual({ Seq: 9, Error: 'Unsupported command' })
    expect(await one.next()).toBeUndefined()
  })

  test('accepts a handshake, auth and a large event in a single write', async () => {
    await rpc.close()
    await serve('secret')
    const one = await client(rawClient(rpc.address))
    one.socket.cork()
    one.send('handshake', 0, { Version: 1 })
    one.send('auth', 1, { AuthKey: 'secret' })
    one.send('event', 2, { Name: 'big', Payload: Buffer.alloc(60_000, 'x'), Coalesce: true })
    one.socket.uncork()
    expect([await one.next(), await one.next(), await one.next()]).toEqual([OK(0), OK(1), OK(2)])
    expect(fake.calls).toEqual([['fire', 'big', 'x'.repeat(60_000), true]])
  })
})

describe('malformed input', () => {
  const garbage: Record<string, Buffer> = {
    'an HTTP request': Buffer.from('POST /v1/leave HTTP/1.1\r\nHost: localhost\r\n\r\n'),
    'a TLS hello': Buffer.from('16030100c8010000c40303', 'hex'),
    'an extension type': Buffer.from('c70172ff', 'hex'),
    'deep nesting': Buffer.alloc(64, 0x91),
    'a length past the limit': Buffer.from('dbffffffff', 'hex'),
    'a header that is a list': Buffer.from('92a568656c6c6f01', 'hex'),
  }
  for (const [what, bytes] of Object.entries(garbage)) {
    test(`closes only the connection that sends ${what}, before or after the handshake`, async () => {
      const other = await client()
      for (const one of [await client(rawClient(rpc.address)), await client()]) {
        one.socket.write(bytes)
        expect(await one.next()).toBeUndefined()
      }
      expect(await other.ask('members', 5)).toEqual(OK(5))
      expect(fake.calls).toEqual([])
    })
  }

  test('closes the connection on a malformed request body', async () => {
    for (const body of [{ Name: 7 }, [], 'text', { Name: 'x', Coalesce: 'yes' }]) {
      const one = await client()
      one.send('event', 1, body)
      expect(await one.next()).toBeUndefined()
    }
    expect(fake.calls).toEqual([])
  })

  test('closes the connection on an oversized handshake', async () => {
    const one = await client(rawClient(rpc.address))
    one.send('handshake', 1, { Version: 1, Padding: 'x'.repeat(SERF_LIMITS.handshakeMessageBytes) })
    expect(await one.next()).toBeUndefined()
  })

  test('parses a request that arrives one byte at a time', async () => {
    const one = await client()
    one.socket.setNoDelay(true)
    const whole: Buffer[] = []
    const { write } = one.socket
    one.socket.write = ((bytes: Uint8Array) => whole.push(Buffer.from(bytes)) > 0) as typeof write
    one.send('event', 8, { Name: 'slow', Payload: Buffer.from('ly'), Coalesce: true })
    one.socket.write = write
    for (const byte of Buffer.concat(whole)) {
      await new Promise(done => one.socket.write(Uint8Array.of(byte), done))
    }
    expect(await one.next()).toEqual(OK(8))
    expect(fake.calls).toEqual([['fire', 'slow', 'ly', true]])
  })
})

describe('commands', () => {
  test('answers pipelined requests in order', async () => {
    const one = await client()
    for (let seq = 1; seq <= 50; seq++) one.send('event', seq, { Name: `e${seq}`, Payload: null, Coalesce: true })
    for (let seq = 1; seq <= 50; seq++) expect(await one.next()).toEqual(OK(seq))
    expect(fake.calls.map(([, name]) => name)).toEqual(Array.from({ length: 50 }, (_, i) => `e${i + 1}`))
  })

  test('echoes a 64-bit sequence number without losing precision', async () => {
    const one = await client()
    one.send('stop', 0xffff_ffff_ffff_fffen, { Stop: 0 })
    expect(await one.next()).toEqual(OK(0xffff_ffff_ffff_fffen))
  })

  test('preserves a binary payload that is encoded as a MessagePack string', async () => {
    const one = await client()
    const bytes = Uint8Array.of(0xff, 0x00, 0xfe)
    const raw = Buffer.concat([
      Buffer.from('82a7436f6d6d616e64a56576656e74a353657101', 'hex'), // {Command: 'event', Seq: 1}
      Buffer.from('83a84e616d65', 'hex').subarray(0, 1), // a map of three
      Buffer.from('a44e616d65a178', 'hex'), // Name: 'x'
      Buffer.from('a75061796c6f6164a3', 'hex'), // Payload: text of three bytes
      bytes,
      Buffer.from('a8436f616c65736365c2', 'hex'), // Coalesce: false
    ])
    one.socket.write(raw)
    expect(await one.next()).toEqual(OK(1))
    expect(fake.calls).toEqual([['fire', 'x', Buffer.from(bytes).toString('latin1'), false]])
  })

  test('sends the response body after an error header, as Serf clients expect', async () => {
    const one = await client()
    expect(await one.ask('join', 1, { Existing: ['192.0.2.1:1'], Replay: false })).toEqual({
      Seq: 1,
      Error: 'no member answered',
    })
    expect(await one.next()).toEqual({ Num: 0 })
    expect(await one.ask('list-keys', 2)).toMatchObject({ Error: expect.stringContaining('no symmetric keys') })
    expect(await one.next()).toEqual({ Messages: {}, Keys: {}, NumNodes: 0, NumErr: 0, NumResp: 0 })
    expect(await one.ask('get-coordinate', 3, { Node: 'nobody' })).toEqual(OK(3))
    expect(await one.next()).toMatchObject({ Ok: false })
    expect(await one.ask('members', 4)).toEqual(OK(4))
  })

  test('passes tag changes to the backend unchanged', async () => {
    const one = await client()
    expect(await one.ask('tags', 1, { Tags: { a: '1' }, DeleteTags: ['b'] })).toEqual(OK(1))
    expect(await one.ask('tags', 2, { Tags: null, DeleteTags: null })).toEqual(OK(2))
    expect(fake.calls).toEqual([
      ['changeTags', { a: '1' }, ['b']],
      ['changeTags', {}, []],
    ])
  })

  test('acknowledges the "leave" command, leaves the fleet and stops the daemon', async () => {
    const one = await client()
    expect(await one.ask('leave', 1)).toEqual(OK(1))
    expect(fake.calls).toEqual([['leave'], ['stop']])
  })
})

describe('streams', () => {
  const tell = (name: string): void =>
    fake.eventBus.publish({
      type: 'event',
      event: {
        cursor: 1,
        author: fake.members[0]!.id,
        seq: 1,
        ltime: 5,
        name,
        payload: Buffer.from('p'),
        coalesce: true,
        at: fake.backend.now(),
      },
    })
  const record = (name: string) => ({
    Event: 'user',
    LTime: 5,
    Name: name,
    Payload: new Uint8Array(Buffer.from('p')),
    Coalesce: true,
  })

  test("streams matching events, tagged with the request's sequence number, until a stop command", async () => {
    const one = await client()
    expect(await one.ask('stream', 10, { Type: 'user:a' })).toEqual(OK(10))
    expect(await one.ask('stream', 11, { Type: 'user' })).toEqual(OK(11))
    expect(await one.ask('stream', 11, { Type: '*' })).toEqual({ Seq: 11, Error: 'Stream with given sequence exists' })
    expect(await one.ask('stream', 12, { Type: 'nonsense' })).toEqual({ Seq: 12, Error: 'Invalid event filter' })
    tell('a')
    expect([await one.next(), await one.next()]).toEqual([OK(10), record('a')])
    expect([await one.next(), await one.next()]).toEqual([OK(11), record('a')])
    expect(await one.ask('stop', 13, { Stop: 10 })).toEqual(OK(13))
    tell('a')
    expect([await one.next(), await one.next()]).toEqual([OK(11), record('a')])
    expect(await one.ask('stop', 14, { Stop: 11 })).toEqual(OK(14))
    tell('a')
    expect(await one.ask('stop', 15, { Stop: 99 })).toEqual(OK(15))
  })

  test('limits the number of streams per client', async () => {
    const one = await client()
    for (let seq = 1; seq <= SERF_LIMITS.streams; seq++)
      expect(await one.ask('stream', seq, { Type: '*' })).toEqual(OK(seq))
    expect(await one.ask('stream', 1000, { Type: '*' })).toMatchObject({ Error: expect.stringContaining('stop one') })
  })

  test('accepts only one response to a query that the client received on an event stream', async () => {
    const one = await client()
    await one.ask('stream', 1, { Type: 'query:load' })
    const responses: string[] = []
    fake.eventBus.publish({ type: 'query', query: incoming('load', Buffer.from('now'), responses) })
    expect(await one.next()).toEqual(OK(1))
    const told = (await one.next()) as { ID: number }
    expect(told).toMatchObject({ Event: 'query', LTime: 7, Name: 'load' })
    expect(await one.ask('respond', 2, { ID: told.ID, Payload: Buffer.from('0.5') })).toEqual(OK(2))
    expect(responses).toEqual(['0.5'])
    expect(await one.ask('respond', 3, { ID: told.ID, Payload: Buffer.from('0.6') })).toMatchObject({
      Error: 'this node has responded already',
    })
    expect(await one.ask('respond', 4, { ID: told.ID + 1, Payload: Buffer.from('x') })).toMatchObject({
      Error: 'No pending queries matching ID',
    })
  })

  test('rejects a response to an expired query', async () => {
    const one = await client()
    await one.ask('stream', 1, { Type: 'query' })
    fake.eventBus.publish({ type: 'query', query: incoming('load', Buffer.from(''), [], Date.now() - 1) })
    await one.next()
    const { ID } = (await one.next()) as { ID: number }
    expect(await one.ask('respond', 2, { ID, Payload: null })).toMatchObject({
      Error: 'No pending queries matching ID',
    })
  })

  test('streams logs at the requested level and allows one monitor per client', async () => {
    const one = await client()
    expect(await one.ask('monitor', 1, { LogLevel: 'loud' })).toEqual({ Seq: 1, Error: 'Unknown log level: LOUD' })
    expect(await one.ask('monitor', 2, { LogLevel: 'warn' })).toEqual(OK(2))
    expect(await one.ask('monitor', 3, { LogLevel: 'info' })).toEqual({ Seq: 3, Error: 'Monitor already exists' })
    fake.log('error', 'the disk is full')
    expect(await one.next()).toEqual(OK(2))
    const { Log } = (await one.next()) as { Log: string }
    expect(Log).toMatch(/^\d{4}\/\d\d\/\d\d \d\d:\d\d:\d\d \[ERR\] fleetd: the disk is full$/)
    expect(await one.ask('stop', 4, { Stop: 2 })).toEqual(OK(4))
    expect(fake.logListeners()).toBe(0)
  })

  test('disconnects a client that stops reading its stream, without affecting other clients', async () => {
    const listeners = countListeners(fake)
    const deaf = await client()
    await deaf.ask('stream', 1, { Type: '*' })
    const other = await client()
    await other.ask('monitor', 1, { LogLevel: 'info' })
    deaf.socket.pause()
    const payload = Buffer.alloc(64 * 1024, 'x')
    let told = 0
    const closed = (): boolean => {
      const before = told
      for (; told < before + 16; told++)
        fake.eventBus.publish({
          type: 'event',
          event: {
            cursor: 1,
            author: fake.members[0]!.id,
            seq: 1,
            ltime: 5,
            name: 'x',
            payload,
            coalesce: true,
            at: fake.backend.now(),
          },
        })
      return listeners() === 0
    }
    expect(listeners()).toBe(1)
    await eventually('the deaf client to be cut off', closed, { everyMs: 5 })
    expect(await other.ask('members', 2)).toEqual(OK(2))
  })

  test("cancels a client's streams and monitor when it disconnects", async () => {
    const listeners = countListeners(fake)
    const one = await client()
    await one.ask('stream', 1, { Type: '*' })
    await one.ask('monitor', 2, { LogLevel: 'info' })
    expect(listeners()).toBe(1)
    one.close()
    await eventually('the stream to end', () => listeners() === 0 && fake.logListeners() === 0, { everyMs: 5 })
  })
})

describe('queries', () => {
  const asked = { FilterNodes: null, FilterTags: null, RequestAck: true, RelayFactor: 0, Timeout: 0, Payload: null }

  test('sends the query reply, then acks and responses, then a done record', async () => {
    const one = await client()
    expect(await one.ask('query', 1, { ...asked, Name: 'up', Timeout: 1_500_000_000 })).toEqual(OK(1))
    const records: unknown[] = []
    for (let i = 0; i < 4; i++) {
      expect(await one.next()).toEqual(OK(1))
      records.push(await one.next())
    }
    expect(records).toMatchObject([
      { Type: 'ack', From: 'alpha' },
      { Type: 'ack', From: 'beta' },
      { Type: 'response', From: 'alpha', Payload: new Uint8Array(Buffer.from('re: \n')) },
      { Type: 'done', From: '' },
    ])
    expect(fake.calls).toEqual([['query', 'up', [], {}, true, 1500]])
  })

  test("matches a query's tag filter anywhere in the value, as Serf does", async () => {
    const one = await client()
    await one.ask('query', 1, { ...asked, Name: 'up', FilterTags: { role: 'web' }, FilterNodes: ['alpha'] })
    const [[, , nodes, tags]] = fake.calls as [[unknown, unknown, string[], Record<string, string>]]
    expect(nodes).toEqual(['alpha'])
    const whole = new RegExp(`^(?:${tags.role})$`)
    expect(['web', 'webserver', 'my web', 'we'].map(value => whole.test(value))).toEqual([true, true, true, false])
  })

  test.each(['(', 'a)(b'])('rejects the invalid tag regex %s even if the query targets no known node', async role => {
    const one = await client()
    const reply = await one.ask('query', 1, { ...asked, Name: 'up', FilterTags: { role }, FilterNodes: ['nobody'] })
    expect(reply).toEqual({ Seq: 1, Error: expect.stringContaining(`invalid regular expression "${role}"`) })
    expect(fake.calls).toEqual([])
  })

  test('replies with an error to a rejected query and keeps the connection open', async () => {
    fake.answer = async () => {
      throw new Error('the payload is too large')
    }
    const one = await client()
    expect(await one.ask('query', 1, { ...asked, Name: 'up' })).toEqual({ Seq: 1, Error: 'the payload is too large' })
    expect(await one.ask('query', 2, { ...asked, Name: '_serf_conflict' })).toMatchObject({
      Error: "Queries cannot contain the '_serf_' prefix",
    })
    expect(await one.ask('members', 3)).toEqual(OK(3))
  })

  test('cancels a query when its client disconnects', async () => {
    let aborted = false
    fake.answer = (_query, _on, signal) =>
      new Promise((_, fail) => {
        signal.addEventListener('abort', () => {
          aborted = true
          fail(signal.reason as Error)
        })
      })
    const one = await client()
    expect(await one.ask('query', 1, { ...asked, Name: 'up' })).toEqual(OK(1))
    one.close()
    await eventually('the query to be given up', () => aborted, { everyMs: 5 })
  })

  test('limits the number of concurrent queries per client', async () => {
    fake.answer = () => new Promise(() => undefined)
    const one = await client()
    for (let seq = 1; seq <= SERF_LIMITS.queries; seq++)
      expect(await one.ask('query', seq, { ...asked, Name: 'up' })).toEqual(OK(seq))
    expect(await one.ask('query', 99, { ...asked, Name: 'up' })).toMatchObject({
      Error: expect.stringContaining('under way'),
    })
  })
})

describe('connections', () => {
  test('rejects connections beyond the limit and keeps serving existing clients', async () => {
    const first = await client()
    const more = await Promise.all(
      Array.from({ length: SERF_LIMITS.clients + 50 }, () => client(rawClient(rpc.address))),
    )
    const greetings = await Promise.all(more.map(one => one.ask('handshake', 1, { Version: 1 })))
    expect(greetings.filter(answer => answer !== undefined)).toHaveLength(SERF_LIMITS.clients - 1)
    expect(await first.ask('members', 2)).toEqual(OK(2))
    for (const one of more) one.close()
    await eventually('room for another client', async () => {
      const again = await client(rawClient(rpc.address))
      return (await again.ask('handshake', 1, { Version: 1 })) !== undefined
    })
  })

  test('times out a client that never sends a handshake', { timeout: 20_000 }, async () => {
    speedUpTime()
    const silent = await client(rawClient(rpc.address))
    expect(await silent.next()).toBeUndefined()
  })
})

test('closes client connections on shutdown', async () => {
  const one = await client()
  await one.ask('stream', 1, { Type: '*' })
  await rpc.close()
  expect(await one.next()).toBeUndefined()
})

test('reports the listen address when its port is in use', async () => {
  const taken: Server = createServer()
  await new Promise<void>(done => taken.listen(0, '127.0.0.1', () => done()))
  const { port } = taken.address() as { port: number }
  await expect(
    createSerfRpc({ host: '127.0.0.1', port, token: undefined, backend: fake.backend, log }),
  ).rejects.toThrow(`cannot listen for Serf clients on 127.0.0.1:${port}`)
  await new Promise(done => taken.close(done))
})

/** Counts the event bus's subscribers. */
function countListeners(of: Fake): () => number {
  let count = 0
  const { subscribe: listen } = of.eventBus
  of.eventBus.subscribe = listener => {
    const end = listen(listener)
    count += 1
    return () => {
      count -= 1
      end()
    }
  }
  return () => count
}
