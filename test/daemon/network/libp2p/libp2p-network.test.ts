import { spawn } from 'node:child_process'
import { createServer, type Socket } from 'node:net'
import { createInterface } from 'node:readline'
import { fileURLToPath } from 'node:url'
import { afterEach, describe, expect, test } from 'vitest'
import type { DialError } from '../../../../daemon/network/index.ts'
import { type Address, generateKeyPair, LIMITS } from '../../../../protocol/index.ts'
import { speedUpTime } from '../../../support/fast-time.ts'
import { bundleScript } from '../../../support/script.ts'
import { eventually } from '../../../support/wait.ts'
import { type Libp2pMember, libp2pMember, libp2pNetwork } from '../fixtures.ts'
import { admissionOf, bytes, recorder, soon } from '../support.ts'
import { createProxy } from '../tcp-proxy.ts'

const ends: (() => unknown)[] = []
afterEach(async () => {
  await Promise.all(ends.splice(0).map(end => end()))
})

async function member(fleet = 'fleet-one', options: Parameters<typeof libp2pMember>[1] = {}): Promise<Libp2pMember> {
  const made = await libp2pMember(fleet, options)
  ends.push(() => made.network.stop())
  return made
}

/** Starts a member in a child process and connects it to `addresses`. */
async function child(...addresses: readonly Address[]) {
  const script = fileURLToPath(new URL('./node-child.ts', import.meta.url))
  const process_ = spawn(process.execPath, [await bundleScript(script), 'fleet-one', ...addresses], {
    stdio: ['ignore', 'pipe', 'inherit'],
  })
  ends.push(() => process_.kill('SIGKILL'))
  const line = await new Promise<string>(done => createInterface(process_.stdout).once('line', done))
  return { process: process_, ...(JSON.parse(line) as Pick<Libp2pMember, 'id' | 'addresses'>) }
}

const failureOf = (attempt: Promise<unknown>) =>
  attempt.then(
    () => undefined,
    (error: DialError) => error.failure,
  )

const portOf = (address: Address | undefined) => Number(address?.split('/').at(-1))

describe('peer process death', () => {
  test("reports a killed peer's link as reset, and later dials as refused", async () => {
    const a = await member()
    const b = await child(...a.addresses)
    await eventually('the link', () => a.network.links().includes(b.id))
    b.process.kill('SIGKILL')
    await eventually('the reset', () => a.events.links.length === 2, { everyMs: 5 })
    expect(a.events.links).toEqual([`up ${b.id}`, `reset ${b.id}`])
    // Retry the dial, because the kernel closes a killed process's sockets one by one and the listener may close last.
    const dial = () => failureOf(a.network.connect(b.id, b.addresses, soon()))
    await eventually('dialling it to be refused', async () => (await dial()) === 'refused')
  })

  test('fails in-flight requests and channels when the peer is killed', async () => {
    const b = await child()
    const a = await member()
    const channel = await a.network.openChannel(b.id, 'sink', { signal: soon(), addresses: b.addresses })
    b.process.kill('SIGSTOP')
    const request = a.network.request(b.id, 'any', bytes(''), { signal: soon() }).catch(error => error.code)
    const sending = (async () => {
      for (;;) await channel.send(new Uint8Array(1024 * 1024))
    })().catch(error => error.code)
    b.process.kill('SIGKILL')
    expect(await request).toBe('unavailable')
    expect(await sending).toBe('unavailable')
  })

  test('creates a new link when a peer restarts with the same key', async () => {
    const key = generateKeyPair()
    const a = await member()
    const first = await member('fleet-one', { key })
    await first.network.connect(a.id, a.addresses, soon())
    await first.network.stop()
    const second = await member('fleet-one', { key })
    await second.network.connect(a.id, a.addresses, soon())
    a.network.send(second.id, bytes('welcome back'))
    await eventually('a frame to the new process', () => second.events.frames.length === 1)
    expect(a.events.links).toEqual([`up ${first.id}`, `closed ${first.id}`, `up ${first.id}`])
  })
})

describe('half-open connections', () => {
  test('replaces a half-open link when the peer reconnects', async () => {
    const [a, b] = [await member(), await member()]
    const proxy = await createProxy(a.addresses)
    ends.push(proxy.close)
    await b.network.connect(a.id, [proxy.address], soon())
    await eventually('both links', () => a.events.links.length === 1)
    proxy.cutTowards('dialer') // b sees its connection break; a sees nothing
    await eventually('b to notice', () => b.events.links.length === 2)
    expect(a.network.links()).toEqual([b.id])
    await b.network.connect(a.id, a.addresses, soon())
    expect(b.network.send(a.id, bytes('again'))).toBe(true)
    await eventually('the frame over the new link', () => a.events.frames.length === 1)
    expect(a.events.links).toEqual([`up ${b.id}`, `reset ${b.id}`, `up ${b.id}`])
  })
})

describe('connection loss during link setup', () => {
  test('a dial retries on a new connection if the existing connection breaks', async () => {
    const a = await member('fleet-one', { prepare: network => network.serve('any', async () => bytes('')) })
    const b = await member()
    const proxy = await createProxy(a.addresses)
    ends.push(proxy.close)
    // Send a request first, which opens a connection without setting up an overlay link.
    await b.network.request(a.id, 'any', bytes(''), { signal: soon(), addresses: [proxy.address] })
    const connected = b.network.connect(a.id, a.addresses, soon())
    proxy.cutTowards('dialer')
    expect(await connected).toBe(a.id)
    expect(b.network.links()).toEqual([a.id])
  })
})

describe('links that the overlay no longer needs', () => {
  test('keeps an unneeded connection open until its in-flight request completes', async () => {
    const [a, b] = [await member(), await member()]
    const [asked, answer] = [Promise.withResolvers<void>(), Promise.withResolvers<Uint8Array>()]
    b.network.serve('slow', () => {
      asked.resolve()
      return answer.promise
    })
    await a.network.connect(b.id, b.addresses, soon())
    const response = a.network.request(b.id, 'slow', bytes(''), { signal: soon() })
    await asked.promise
    a.network.release(b.id)
    b.network.release(a.id)
    expect([a.network.links(), b.network.links()]).toEqual([[b.id], [a.id]])
    answer.resolve(bytes('done'))
    expect(Buffer.from(await response).toString()).toBe('done')
    await eventually('the link to be closed', () => {
      b.network.release(a.id)
      return a.network.links().length === 0
    })
  })
})

describe('simultaneous dials', () => {
  test('simultaneous dials always produce one working bidirectional link', async () => {
    const [a, b] = [await member(), await member()]
    for (let round = 1; round <= 15; round++) {
      await Promise.all([a.network.connect(b.id, b.addresses, soon()), b.network.connect(a.id, a.addresses, soon())])
      await eventually('both links', () => a.network.links().length === 1 && b.network.links().length === 1)
      a.network.send(b.id, bytes(`a ${round}`))
      b.network.send(a.id, bytes(`b ${round}`))
      await eventually('the frames', () => a.events.frames.length === round && b.events.frames.length === round)
      a.network.disconnect(b.id)
      await eventually('the end', () => b.network.links().length === 0)
      expect(a.events.links).toHaveLength(2 * round)
      expect(b.events.links).toHaveLength(2 * round)
    }
  })
})

describe('listening', () => {
  test('names the port and suggests --listen when the port is in use', async () => {
    const a = await member()
    const port = portOf(a.addresses[0])
    const key = generateKeyPair()
    const network = libp2pNetwork(key, admissionOf(key, 'fleet-one'), { listen: [`127.0.0.1:${port}`] })
    await expect(network.start(recorder())).rejects.toMatchObject({
      code: 'unavailable',
      message: expect.stringMatching(new RegExp(`127.0.0.1:${port}.*taken.*--listen`)),
    })
    await network.stop()
  })

  test('fails to start if the host does not have the listen address, and names that address', async () => {
    const key = generateKeyPair()
    const network = libp2pNetwork(key, admissionOf(key, 'fleet-one'), { listen: ['192.0.2.1:0'] })
    await expect(network.start(recorder())).rejects.toMatchObject({
      code: 'unavailable',
      message: expect.stringContaining('192.0.2.1:0'),
    })
  })

  test('skips an IPv6 listen address that the host does not have', async () => {
    const key = generateKeyPair()
    const options = { listen: ['127.0.0.1:0', '[2001:db8::1]:0'] }
    const network = libp2pNetwork(key, admissionOf(key, 'fleet-one'), options)
    await network.start(recorder())
    ends.push(() => network.stop())
    expect(network.addresses()).toHaveLength(1)
  })

  test('advertises concrete addresses when listening on 0.0.0.0', async () => {
    const key = generateKeyPair()
    const network = libp2pNetwork(key, admissionOf(key, 'fleet-one'), { listen: ['0.0.0.0:0'] })
    await network.start(recorder())
    ends.push(() => network.stop())
    expect(network.addresses().length).toBeGreaterThan(0)
    for (const address of network.addresses()) expect(address).toMatch(/^\/ip4\/(?!0\.0\.0\.0).+\/tcp\/[1-9]\d*$/)
  })

  test('advertises the configured address instead of the listen address', async () => {
    const key = generateKeyPair()
    const network = libp2pNetwork(key, admissionOf(key, 'fleet-one'), { advertise: ['seed.example:7946'] })
    await network.start(recorder())
    ends.push(() => network.stop())
    expect(network.addresses()).toEqual(['/dns/seed.example/tcp/7946'])
  })
})

describe('LAN-only mode', () => {
  test('neither dials nor advertises public addresses', async () => {
    const key = generateKeyPair()
    const options = { lanOnly: true, advertise: ['192.0.2.7:1', '10.0.0.1:1'] }
    const network = libp2pNetwork(key, admissionOf(key, 'fleet-one'), options)
    await network.start(recorder())
    ends.push(() => network.stop())
    expect(network.addresses()).toEqual(['/ip4/10.0.0.1/tcp/1'])
    const attempt = network.connect(undefined, ['/ip4/192.0.2.1/tcp/7946' as Address], soon())
    await expect(attempt).rejects.toMatchObject({
      failure: 'unreachable',
      message: expect.stringContaining('lan-only'),
    })
    const b = await member()
    expect(await network.connect(b.id, b.addresses, soon())).toBe(b.id)
  })
})

describe('dialling', () => {
  test('reports a wrong peer ("stranger") when the dialled port speaks another protocol', async () => {
    const server = createServer(socket => {
      socket.on('error', () => {}).resume()
      socket.end('HTTP/1.1 400 Bad Request\r\n\r\n')
    })
    await new Promise<void>(done => server.listen(0, '127.0.0.1', done))
    ends.push(() => new Promise(done => server.close(done)))
    const { port } = server.address() as { port: number }
    const a = await member()
    const address = `/ip4/127.0.0.1/tcp/${port}` as Address
    expect(await failureOf(a.network.connect(undefined, [address], soon()))).toBe('stranger')
  })

  test("connects to a peer's new address while a dial to its old address still hangs", async () => {
    const mute = createServer(socket => void socket.on('error', () => undefined).resume())
    await new Promise<void>(done => mute.listen(0, '127.0.0.1', done))
    ends.push(() => mute.close())
    const [a, b] = [await member(), await member()]
    const old = `/ip4/127.0.0.1/tcp/${(mute.address() as { port: number }).port}` as Address
    expect(await failureOf(a.network.connect(b.id, [old], AbortSignal.timeout(200)))).toBe('aborted')
    // The dial to the old address hangs for LIMITS.admission ms. The new dial must succeed before the old one ends.
    await a.network.connect(b.id, b.addresses, AbortSignal.timeout(LIMITS.admission / 2))
  })

  test('a dial to a silent port times out or can be aborted', async () => {
    speedUpTime()
    const silent = createServer(socket => socket.on('error', () => {}).resume())
    await new Promise<void>(done => silent.listen(0, '127.0.0.1', done))
    const sockets = new Set<Socket>()
    silent.on('connection', socket => sockets.add(socket))
    ends.push(() => {
      for (const socket of sockets) socket.destroy()
      return new Promise(done => silent.close(done))
    })
    const { port } = silent.address() as { port: number }
    const a = await member()
    const address = `/ip4/127.0.0.1/tcp/${port}` as Address
    const aborted = failureOf(a.network.connect(undefined, [address], AbortSignal.timeout(50)))
    expect(await aborted).toBe('aborted')
    expect(await failureOf(a.network.connect(undefined, [address], soon()))).toBe('timeout')
  })
})

describe('gossip', () => {
  test('ignores gossip from a neighbour that keeps sending rejected messages', async () => {
    const [a, b] = [await member(), await member()]
    await a.network.connect(b.id, b.addresses, soon())
    await eventually('gossip to flow', () => {
      a.network.publish('events', bytes(`probe ${Math.random()}`))
      return b.events.gossiped.length > 0
    })
    b.events.verdict = 'reject'
    let lies = 0
    await eventually('b to stop listening', () => {
      const before = b.events.gossiped.length
      a.network.publish('events', bytes(`lie ${lies++}`))
      return lies - before > 10 // Ten messages were dropped before validation.
    })
    expect(b.network.links()).toEqual([a.id])
  })
})
