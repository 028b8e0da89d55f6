import { createSocket } from 'node:dgram'
import { once } from 'node:events'
import { connect } from 'node:net'
import { buffer } from 'node:stream/consumers'
import { setTimeout as sleep } from 'node:timers/promises'
import { decode, encode } from 'dns-packet'
import * as fc from 'fast-check'
import { expect, onTestFinished, test, vi } from 'vitest'
import { ownClients } from '../../../../daemon/host/resolver/clients.ts'
import { FleetNames } from '../../../../daemon/host/resolver/fleet-names.ts'
import { failure, framed, parseQuery, type Query, RCODE } from '../../../../daemon/host/resolver/messages.ts'
import { type ResolverInit, startResolver } from '../../../../daemon/host/resolver/server.ts'
import { StackClients } from '../../../../daemon/host/resolver/stack-clients.ts'
import { forward, type NameServer } from '../../../../daemon/host/resolver/upstream.ts'
import { freePort } from '../../../support/ports.ts'
import { queryFor, read } from '../../api/dns/support.ts'

const HOST = '127.0.0.1'
const SOON = { timeout: 20_000, interval: 20 }

function responseTo({ packet }: Query, ...addresses: string[]): Buffer {
  const { id, questions = [] } = decode(packet)
  const answers = addresses.map(data => ({ type: 'A', name: questions[0]!.name, data }) as const)
  return encode({ type: 'response', id, questions, answers })
}

async function start(init: Partial<ResolverInit>): Promise<NameServer> {
  const { port, close } = await startResolver({
    host: HOST,
    port: await freePort(),
    isOwnClient: () => true,
    answerFleetName: async query => responseTo(query, '192.0.2.1'),
    forward: async query => responseTo(query, query.transport === 'udp' ? '192.0.2.2' : '192.0.2.3'),
    ...init,
  })
  onTestFinished(close)
  return { host: HOST, port }
}

async function overUdp({ port }: NameServer, name: string) {
  const socket = createSocket('udp4')
  socket.send(queryFor(name), port, HOST)
  const [response] = await once(socket, 'message').finally(() => socket.close())
  return read(response)
}

const overTcp = ({ port }: NameServer, name: string): Promise<Buffer> =>
  buffer(connect(port, HOST).end(framed(queryFor(name))))

test('answers .fleet names locally and forwards others upstream over the same transport', async () => {
  const upstream = await start({ answerFleetName: async query => failure(query, RCODE.refused) })
  const resolver = await start({ forward: query => forward(query, [upstream]) })
  expect((await overUdp(resolver, 'db.service.prod.FLEET')).data).toEqual(['192.0.2.1'])
  expect((await overUdp(resolver, 'fleet.example.com')).data).toEqual(['192.0.2.2'])
  expect(read((await overTcp(resolver, 'example.com')).subarray(2)).data).toEqual(['192.0.2.3'])
})

test('skips an upstream server that is down, unresponsive or failing', async () => {
  const down = { host: HOST, port: await freePort() }
  const silent = await start({ forward: () => new Promise(() => undefined) })
  const failing = await start({ forward: async query => failure(query, RCODE.failed) })
  const query = parseQuery(queryFor('example.com'), 'udp')!
  expect(read(await forward(query, [down, silent, failing, await start({})])).data).toEqual(['192.0.2.2'])
  expect(read(await forward({ ...query, transport: 'tcp' }, [down, failing])).rcode).toBe(RCODE.failed)
})

test('a client from another host is refused', async () => {
  const resolver = await start({ isOwnClient: () => false })
  for (const name of ['example.com', 'db.service.fleet'])
    expect(await overUdp(resolver, name)).toMatchObject({ rcode: RCODE.refused, data: [] })
  expect(await overTcp(resolver, 'example.com').catch(() => [])).toHaveLength(0)
})

test('accepts clients from this host and its container bridges, but not from the LAN', async () => {
  const on = (address: string, bits: number) => [{ address, family: 'IPv4', cidr: `${address}/${bits}` } as const]
  const interfaces = { eth0: on('10.0.0.5', 24), br0: on('10.1.0.1', 24), docker0: on('172.17.0.1', 16) }
  const isOwn = ownClients(() => interfaces)
  const clients = ['127.0.0.1', '10.0.0.5', '172.17.0.2', '10.0.0.6', '10.1.0.2', '10.88.0.2', '198.51.100.1', '']
  expect(clients.filter(isOwn)).toEqual(['127.0.0.1', '10.0.0.5', '172.17.0.2'])
  Object.assign(interfaces, { podman0: on('10.88.0.1', 16) })
  await expect.poll(() => isOwn('10.88.0.2'), SOON).toBe(true)
})

test('a corrupt DNS query never causes an exception or a REFUSED reply larger than the query', async () => {
  const good = queryFor('db.service.fleet')
  const changed = fc.tuple(fc.nat(good.length), fc.nat(good.length), fc.nat(255))
  await fc.assert(
    fc.property(changed, ([length, at, value]) => {
      const packet = Buffer.from(good.map((byte, index) => (index === at ? value : byte)).subarray(0, length))
      const query = parseQuery(packet, 'udp')
      if (query !== undefined) expect(failure(query, RCODE.refused).length).toBeLessThanOrEqual(packet.length)
    }),
    { numRuns: 2_000 },
  )
})

test('serves cached answers while the daemon is down or starting', async () => {
  let daemon: { addresses: string[]; starting: boolean } | undefined
  let asked = 0
  const names = new FleetNames(async query => {
    asked += 1
    if (daemon === undefined) throw new Error('connection refused')
    return { response: responseTo(query, ...daemon.addresses).toString('base64url'), starting: daemon.starting }
  })
  const lookUp = async () => read(await names.answer(parseQuery(queryFor('db.service.fleet'), 'udp')!)).data
  const whenDaemonIs = async (state: typeof daemon) => {
    daemon = state
    const before = asked
    await expect.poll(() => lookUp().then(() => asked), SOON).toBeGreaterThan(before)
    return lookUp()
  }
  const waiting = lookUp()
  daemon = { addresses: ['192.0.2.1'], starting: false }
  expect(await waiting).toEqual(['192.0.2.1'])
  expect(await whenDaemonIs(undefined)).toEqual(['192.0.2.1'])
  expect(await whenDaemonIs({ addresses: [], starting: true })).toEqual(['192.0.2.1'])
  expect(await whenDaemonIs({ addresses: [], starting: false })).toEqual([])
})

test('a name in steady use does not wait for a slow daemon, whose late answer serves the next query', async () => {
  let [address, asked, answer] = ['192.0.2.1', 0, Promise.resolve()]
  const names = new FleetNames(async query => {
    asked += 1
    await answer
    return { response: responseTo(query, address).toString('base64url'), starting: false }
  })
  const lookUp = async () => read(await names.answer(parseQuery(queryFor('db.service.fleet'), 'udp')!)).data
  vi.useFakeTimers({ toFake: ['performance'] })
  await lookUp()
  let release = (): void => undefined
  answer = new Promise(resolve => (release = resolve))
  address = '192.0.2.2'
  vi.advanceTimersByTime(250)
  expect(await lookUp()).toEqual(['192.0.2.1'])
  release()
  await expect.poll(lookUp, SOON).toEqual(['192.0.2.2'])
  expect(asked).toBe(2)
})

test('a daemon that is slower than any query waits gets one request for a name, and its answer is used', async () => {
  let [address, asked, delayMs] = ['192.0.2.1', 0, 0]
  const names = new FleetNames(async (query, signal) => {
    asked += 1
    await sleep(delayMs, undefined, { signal })
    return { response: responseTo(query, address).toString('base64url'), starting: false }
  })
  const lookUp = async () => read(await names.answer(parseQuery(queryFor('db.service.fleet'), 'udp')!)).data
  await lookUp()
  ;[address, delayMs] = ['192.0.2.2', 700]
  await expect.poll(lookUp, SOON).toEqual(['192.0.2.2'])
  // A late poll may have begun the next request.
  expect(asked).toBeLessThanOrEqual(3)
})

test("the DNS cache ignores a query's letter case and EDNS cookie, and does not store FORMERR replies", async () => {
  const withCookie = (name: string, cookie: string): Query => {
    const option = Buffer.from([0, 12, 0, 10, 0, 8, ...Buffer.from(cookie)])
    return parseQuery(Buffer.concat([queryFor(name, 'A', 1232).subarray(0, -2), option]), 'udp')!
  }
  const first = withCookie('db.service.fleet', '11111111')
  const responses = [encode({ type: 'response', flags: 1 }), responseTo(first, '192.0.2.1')]
  const names = new FleetNames(async () => {
    if (responses.length === 0) throw new Error('connection refused')
    return { response: responses.shift()!.toString('base64url'), starting: false }
  })
  expect(read(await names.answer(withCookie('db.service.fleet', 'short'))).rcode).toBe(1)
  await names.answer(first)
  const response = await names.answer(withCookie('dB.Service.FLEET', '22222222'))
  expect(read(response).data).toEqual(['192.0.2.1'])
  expect(decode(response).questions).toMatchObject([{ name: 'dB.Service.FLEET' }])
})

test("answers a container with its stack's names, also while the daemon is down", async () => {
  let isDown = false
  const ask = vi.fn(async () => {
    if (isDown) throw new Error('down')
    return { names: [{ name: 'db.example.com', address: '10.63.240.1' }], servers: [] }
  })
  const clients = new StackClients(ask)
  const resolver = await start({ findClient: () => clients.find('10.48.0.18') })
  const addressOf = async (name: string) => decode((await overTcp(resolver, name)).subarray(2)).answers![0]!.data
  expect([await addressOf('DB.example.com'), await addressOf('example.com')]).toEqual(['10.63.240.1', '192.0.2.3'])
  isDown = true
  ask.mockClear()
  await expect.poll(() => addressOf('example.com').then(() => ask.mock.calls.length), SOON).toBe(1)
  expect(await addressOf('db.example.com')).toBe('10.63.240.1')
})
