import { execFileSync } from 'node:child_process'
import { createHash, randomBytes } from 'node:crypto'
import { once } from 'node:events'
import { readFileSync } from 'node:fs'
import { mkdtemp, rm } from 'node:fs/promises'
import { type AddressInfo, connect, createServer, type Server } from 'node:net'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { setTimeout as later, setImmediate as nextTurn } from 'node:timers/promises'
import { createServer as createTlsServer, type TLSSocket } from 'node:tls'
import * as fc from 'fast-check'
import { afterEach, describe, expect, test, vi } from 'vitest'
import { decodeOffer, encodeOffer } from '../../../../daemon/network/bulk/offer.ts'
import { bulkConnect, bulkServer, socketFrames, type TlsEndpoint } from '../../../../daemon/network/bulk/tls.ts'
import { type Channel, createLibp2pNetwork, type Network } from '../../../../daemon/network/index.ts'
import { unpooledMemory } from '../../../../daemon/network/streams/frame-memory.ts'
import type { Frames } from '../../../../daemon/network/streams/frames.ts'
import { type Address, FleetError, generateKeyPair, nodeIdOf } from '../../../../protocol/index.ts'
import { freePort } from '../../../support/ports.ts'
import { eventually } from '../../../support/wait.ts'
import { admissionOf, bytes, quiet, recorder, soon, text } from '../support.ts'

const closing: (() => unknown)[] = []
afterEach(async () => {
  for (const close of closing.splice(0).reverse()) await close()
})

const offer = () => ({ name: randomBytes(16).toString('hex'), secret: randomBytes(32), addresses: [] })
const endpoint = (server: Server) => ({ host: '127.0.0.1', port: (server.address() as AddressInfo).port })
async function listening(server: Server): Promise<Server> {
  closing.push(() => server.close())
  server.listen(0, '127.0.0.1')
  await once(server, 'listening')
  return server
}

/**
 * Opens a TLS-PSK connection. Returns the client end, plus the server's socket as `other`. Data written to `other`
 * arrives in the client's `pieces`.
 */
async function connected(): Promise<TlsEndpoint & { readonly other: TLSSocket }> {
  const given = offer()
  const taken: TLSSocket[] = []
  const tls = bulkServer(
    (_socket, name) => (name === given.name ? given.secret : undefined),
    ({ socket }) => taken.push(socket),
  )
  const server = await listening(createServer(socket => tls.emit('connection', socket)))
  const end = await bulkConnect(endpoint(server), given, soon())
  closing.push(() => end.socket.destroy())
  await eventually('the other end', () => taken.length === 1, { everyMs: 2 })
  return { ...end, other: taken[0]! }
}

describe('TLS-PSK bulk connections', () => {
  test('negotiates TLS 1.3 without a certificate and transfers data', async () => {
    const { socket, pieces, other } = await connected()
    expect(socket.getProtocol()).toBe('TLSv1.3')
    expect(socket.getCipher().name).toBe('TLS_AES_128_GCM_SHA256')
    expect(socket.getEphemeralKeyInfo()).toMatchObject({ name: 'X25519' })
    const came = new Promise<string>(resolve =>
      pieces.to(
        piece => {
          resolve(String(piece))
          return true
        },
        () => undefined,
      ),
    )
    other.write('hello')
    expect(await came).toBe('hello')
  })

  test('batches reads of a slow stream and loses no data when the reader pauses', async () => {
    const { pieces, other } = await connected()
    const hash = createHash('sha256')
    let came = 0
    let turns = 0
    let looked = false
    const heard = vi.fn()
    pieces.to(piece => {
      hash.update(piece)
      came += piece.byteLength
      if (!looked) {
        looked = true
        turns += 1
        setImmediate(() => {
          looked = false
        })
      }
      if (came % 17 !== 0) return true
      setTimeout(() => pieces.resume(), came % 3)
      return false
    }, heard)
    other.setNoDelay(true)
    // Send enough data to count as a bulk transfer, and then slow down to one packet at a time.
    const all = [randomBytes(600_000), ...Array.from({ length: 300 }, () => randomBytes(1_000))]
    for (const part of all) {
      other.write(part)
      await later(1)
    }
    const bytes = Buffer.concat(all)
    await eventually('all of it', () => came === bytes.byteLength, { everyMs: 5, seen: () => came })
    expect(hash.digest()).toEqual(createHash('sha256').update(bytes).digest())
    expect(turns).toBeLessThan(150)
    expect(heard.mock.calls.length).toBeGreaterThanOrEqual(turns)
  })

  test('does not pause a fast stream that arrives in small pieces', async () => {
    const { socket, pieces, other } = await connected()
    const rests = vi.spyOn(socket, 'pause')
    let came = 0
    pieces.to(
      piece => {
        came += piece.byteLength
        return true
      },
      () => undefined,
    )
    const part = randomBytes(16 * 1024)
    // Wait for each part to arrive before sending the next, because data that piled up during a pause would look like a
    // fast stream.
    for (let sent = 1; sent <= 100; sent++) {
      other.write(part)
      while (came < sent * part.byteLength) await nextTurn()
    }
    // Tolerate a few pauses, of up to 50 ms each, because a busy test machine can make the stream look slow.
    expect(rests.mock.calls.length).toBeLessThan(5)
  })

  test('applies back pressure in both directions and then delivers every frame', async () => {
    const given = offer()
    const ends: TlsEndpoint[] = []
    const tls = bulkServer(
      () => given.secret,
      end => ends.push(end),
    )
    const server = await listening(createServer(socket => tls.emit('connection', socket)))
    ends.push(await bulkConnect(endpoint(server), given, soon()))
    await eventually('both ends', () => ends.length === 2, { everyMs: 2 })
    const [one, other] = ends.map(end => socketFrames(end, 100_000, unpooledMemory, () => undefined)) as [
      Frames,
      Frames,
    ]
    closing.push(() => one.abort(new Error('over')))
    for (const [from, to] of [
      [one, other],
      [other, one],
    ] as const) {
      let given = 0
      let waits = false
      while (!waits) {
        const sent = from.send(randomBytes(65_000)).then(() => true)
        given += 1
        // Treat a send that is still pending after 300 ms as blocked by back pressure.
        waits = !(await Promise.race([sent, later(300).then(() => false)]))
      }
      expect(to.receivedBytes).toBeLessThan(1024 * 1024)
      for (let taken = 0; taken < given; taken++) expect((await to.incoming.next()).value?.byteLength).toBe(65_000)
    }
    await one.end()
    expect((await other.incoming.next()).done).toBe(true)
  })

  test('reading a truncated or oversized frame throws an error', async () => {
    for (const bytes of [Buffer.of(100, 1, 2, 3), Buffer.of(0xff, 0xff, 0x7f)]) {
      const given = offer()
      const ends: TlsEndpoint[] = []
      const tls = bulkServer(
        () => given.secret,
        end => ends.push(end),
      )
      const server = await listening(createServer(socket => tls.emit('connection', socket)))
      const end = await bulkConnect(endpoint(server), given, soon())
      closing.push(() => end.socket.destroy())
      const { incoming } = socketFrames(end, 1_000, unpooledMemory, () => undefined)
      await eventually('the other end', () => ends.length === 1, { everyMs: 2 })
      ends[0]!.socket.end(bytes)
      await expect(incoming.next()).rejects.toThrow(/middle of a frame|malformed frame/)
    }
  })

  test.each([
    ['the wrong secret', { secret: randomBytes(32) }],
    ['an unknown PSK identity', { name: randomBytes(16).toString('hex') }],
  ])('rejects a handshake with %s', async (_what, wrong) => {
    const given = offer()
    let taken = 0
    const tls = bulkServer(
      (_socket, name) => (name === given.name ? given.secret : undefined),
      () => taken++,
    )
    const server = await listening(createServer(socket => tls.emit('connection', socket)))
    await expect(bulkConnect(endpoint(server), { ...given, ...wrong }, soon())).rejects.toThrow()
    expect(taken).toBe(0)
  })

  test('rejects a server that presents a certificate instead of the PSK', async () => {
    const dir = await mkdtemp(join(tmpdir(), 'fleetd-bulk-'))
    closing.push(() => rm(dir, { recursive: true }))
    const [key, cert] = [join(dir, 'key'), join(dir, 'cert')]
    const curve = ['-newkey', 'ec', '-pkeyopt', 'ec_paramgen_curve:P-256', '-nodes', '-subj', '/CN=x', '-days', '1']
    execFileSync('openssl', ['req', '-x509', ...curve, '-keyout', key, '-out', cert], { stdio: 'ignore' })
    const impostor = createTlsServer({ key: readFileSync(key), cert: readFileSync(cert) })
    impostor.on('tlsClientError', () => undefined)
    const server = await listening(impostor as unknown as Server)
    await expect(bulkConnect(endpoint(server), offer(), soon())).rejects.toThrow()
  })
})

test('a bulk connection offer round-trips through encoding, and decoding junk throws only FleetError', async () => {
  await fc.assert(
    fc.property(
      fc.uint8Array({ minLength: 16, maxLength: 16 }),
      fc.uint8Array({ minLength: 32, maxLength: 32 }),
      (name, secret) => {
        const made = {
          name: Buffer.from(name).toString('hex'),
          secret: Buffer.from(secret),
          addresses: ['/ip4/1.2.3.4/tcp/5' as Address],
        }
        const read = decodeOffer(encodeOffer(made))
        expect({ ...read, secret: Buffer.from(read.secret) }).toEqual(made)
      },
    ),
  )
  await fc.assert(
    fc.property(fc.uint8Array({ maxLength: 200 }), junk => {
      try {
        decodeOffer(junk)
      } catch (error) {
        expect(error).toBeInstanceOf(FleetError)
      }
    }),
  )
})

describe('bulk channels between nodes', () => {
  interface Member {
    readonly network: Network
    readonly admission: ReturnType<typeof admissionOf>
    readonly channels: Channel[]
  }
  async function member(listen = '127.0.0.1:0', advertise: string[] = []): Promise<Member> {
    const key = generateKeyPair()
    const admission = admissionOf(key, 'fleet-one')
    const options = {
      key,
      listen: [listen],
      advertise,
      mdns: false,
      lanOnly: false,
      relay: false,
      admission,
    }
    const network = createLibp2pNetwork({ ...options, log: quiet })
    const channels: Channel[] = []
    network.acceptChannels('chunks', channel => channels.push(channel))
    await network.start(recorder())
    closing.push(() => network.stop())
    expect(network.self).toBe(nodeIdOf(key.publicKey))
    return { network, admission, channels }
  }
  /** Counts the established TCP connections to the node's listen port. */
  const connectionsTo = (node: Network): Promise<number> =>
    eventually('the sockets to be listed', () => {
      const { port } = /\/tcp\/(?<port>\d+)/.exec(node.addresses()[0]!)!.groups as { port: string }
      const hex = Number(port).toString(16).toUpperCase().padStart(4, '0')
      const lines = readFileSync('/proc/net/tcp', 'utf8').split('\n')
      // Match the rows whose remote address (column 3) has this port and whose state is 01 (established).
      return {
        count: lines.filter(line => line.trim().split(/\s+/)[2]?.endsWith(`:${hex}`) && / 01 /.test(line)).length,
      }
    }).then(({ count }) => count)

  test('a channel has its own connection, which closes if the peer is revoked', async () => {
    const [a, b] = [await member(), await member()]
    await a.network.connect(b.network.self, b.network.addresses(), soon())
    const before = await connectionsTo(b.network)
    const channel = await a.network.openChannel(b.network.self, 'chunks', { signal: soon() })
    expect(await connectionsTo(b.network)).toBe(before + 1)
    await channel.send(bytes('give me a chunk'))
    const [other] = await eventually('the other end', () => (b.channels.length > 0 ? b.channels : undefined))
    expect(other!.peer).toBe(a.network.self)
    const incoming = other!.frames[Symbol.asyncIterator]()
    expect(text((await incoming.next()).value)).toBe('give me a chunk')
    b.admission.revoked.add(a.network.self)
    b.network.reconsider()
    expect((await incoming.next()).done).toBe(true)
    await eventually('the connections to be gone', async () => (await connectionsTo(b.network)) === 0)
  })

  /** Marks the link between `a` and `b` as unneeded, and expects it to stay up only until `channel` closes. */
  async function expectKeptFor(channel: Channel, a: Network, b: Network): Promise<void> {
    a.release(b.self)
    b.release(a.self)
    expect([a.links(), b.links()]).toEqual([[b.self], [a.self]])
    channel.close()
    await eventually('the link to be closed', () => {
      b.release(a.self)
      return a.links().length === 0
    })
  }

  test('keeps an otherwise unused link open while a bulk transfer channel to the peer is open', async () => {
    const [a, b] = [await member(), await member()]
    await a.network.connect(b.network.self, b.network.addresses(), soon())
    const channel = await a.network.openChannel(b.network.self, 'chunks', { signal: soon() })
    await eventually('the other end', () => b.channels.length > 0)
    await expectKeptFor(channel, a.network, b.network)
  })

  test('falls back to libp2p when TLS connections are blocked', async () => {
    const port = await freePort()
    // This proxy blocks TLS: it forwards only connections whose first byte is 0x13, as in a libp2p handshake.
    const refused: number[] = []
    const middle = await listening(
      createServer(near => {
        const far = connect(port, '127.0.0.1')
        closing.push(() => near.destroy())
        near.on('error', () => far.destroy())
        far.on('error', () => near.destroy())
        near.once('data', first => {
          if (first[0] !== 0x13) {
            refused.push(first[0]!)
            near.destroy()
            far.destroy()
            return
          }
          far.write(first)
          near.pipe(far).pipe(near)
        })
      }),
    )
    const a = await member()
    const b = await member(`127.0.0.1:${port}`, [`127.0.0.1:${endpoint(middle).port}`])
    await a.network.connect(b.network.self, b.network.addresses(), soon())
    const channel = await a.network.openChannel(b.network.self, 'chunks', { signal: soon() })
    expect(refused).toEqual([0x16])
    await channel.send(bytes('over libp2p'))
    const [other] = await eventually('the other end', () => (b.channels.length > 0 ? b.channels : undefined))
    expect(text((await other!.frames[Symbol.asyncIterator]().next()).value)).toBe('over libp2p')
    await expectKeptFor(channel, a.network, b.network)
  })

  test('extends the TLS handshake timeout when the preceding libp2p exchange was slow', async () => {
    const port = await freePort()
    const delays = { libp2p: 0, tls: 0 }
    const middle = await listening(
      createServer(near => {
        const far = connect(port, '127.0.0.1')
        closing.push(() => near.destroy())
        near.on('error', () => far.destroy())
        far.on('error', () => near.destroy()).pipe(near)
        let kind: keyof typeof delays | undefined
        near.on('data', piece => {
          kind ??= piece[0] === 0x13 ? 'libp2p' : 'tls'
          setTimeout(() => far.write(piece), delays[kind])
        })
      }),
    )
    const a = await member()
    const b = await member(`127.0.0.1:${port}`, [`127.0.0.1:${endpoint(middle).port}`])
    await a.network.connect(b.network.self, b.network.addresses(), soon())
    Object.assign(delays, { libp2p: 1_200, tls: 2_200 })
    const channel = await a.network.openChannel(b.network.self, 'chunks', { signal: AbortSignal.timeout(20_000) })
    expect(channel.memory, 'memory of a channel over libp2p').not.toBe(unpooledMemory)
  })

  test('drops an unsolicited TLS handshake without replying', async () => {
    const a = await member()
    const { port } = /\/tcp\/(?<port>\d+)/.exec(a.network.addresses()[0]!)!.groups as { port: string }
    const socket = connect(Number(port), '127.0.0.1', () => socket.write(Buffer.of(0x16, 3, 1, 0, 5, 1, 0, 0, 1, 0)))
    socket.on('error', () => undefined)
    let received = 0
    socket.on('data', piece => {
      received += piece.byteLength
    })
    await once(socket, 'close')
    expect(received).toBe(0)
  })

  test('closes connections whose first byte arrives during shutdown', async () => {
    const a = await member()
    const { port } = /\/tcp\/(?<port>\d+)/.exec(a.network.addresses()[0]!)!.groups as { port: string }
    const sockets = Array.from({ length: 20 }, () => connect(Number(port), '127.0.0.1'))
    for (const socket of sockets) socket.on('error', () => undefined)
    const gone = sockets.map(socket => new Promise(resolve => socket.on('close', resolve)))
    await Promise.all(sockets.map(socket => once(socket, 'connect')))
    // These bytes are in flight when the listener closes. An exception while handling them would crash the process.
    for (const socket of sockets) socket.write(Buffer.of(0x13))
    await a.network.stop()
    await Promise.all(gone)
  })
})
