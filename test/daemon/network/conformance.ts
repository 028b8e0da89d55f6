import { afterEach, describe, expect, test } from 'vitest'
import type { Channel, DialError, Network } from '../../../daemon/network/index.ts'
import {
  type Address,
  FleetError,
  generateKeyPair,
  type KeyPair,
  LIMITS,
  type NodeId,
  nodeIdOf,
} from '../../../protocol/index.ts'
import { eventually } from '../../support/wait.ts'
import { admissionOf, bytes, type Recorder, recorder, soon, type TestAdmission, text } from './support.ts'

/** A Network implementation under test. */
export interface Implementation {
  readonly name: string
  create(key: KeyPair, admission: TestAdmission): Network
}

export interface Member {
  readonly id: NodeId
  readonly network: Network
  readonly events: Recorder
  readonly admission: TestAdmission
  readonly addresses: readonly Address[]
}

const NOBODY = '/ip4/127.0.0.1/tcp/9' as Address // the discard port, on which nothing listens

export function conforms({ name, create }: Implementation): void {
  const running: Network[] = []
  afterEach(async () => {
    await Promise.all(running.splice(0).map(network => network.stop()))
  })

  /** Starts a node, without credentials if `fleet` is null. `prepare` can register services before the node starts. */
  async function member(fleet: string | null = 'fleet-one', prepare: (network: Network) => void = () => {}) {
    const key = generateKeyPair()
    const admission = admissionOf(key, fleet ?? undefined)
    const network = create(key, admission)
    const events = recorder()
    prepare(network)
    await network.start(events)
    running.push(network)
    const made: Member = { id: nodeIdOf(key.publicKey), network, events, admission, addresses: network.addresses() }
    return made
  }

  async function linked(a: Member, b: Member): Promise<void> {
    await a.network.connect(b.id, b.addresses, soon())
    await eventually('the link to be up on the other side', () => b.network.links().includes(a.id), { everyMs: 2 })
  }

  const failureOf = (attempt: Promise<unknown>): Promise<DialError> =>
    attempt.then(
      () => {
        throw new Error('the dial was expected to fail')
      },
      error => error,
    )
  const errorOf = failureOf as unknown as (attempt: Promise<unknown>) => Promise<FleetError>

  describe(`${name}: links`, () => {
    test('connecting creates one link and emits one linkUp on each side', async () => {
      const [a, b] = [await member(), await member()]
      expect(await a.network.connect(b.id, b.addresses, soon())).toBe(b.id)
      await eventually('both links', () => a.events.links.length === 1 && b.events.links.length === 1, { everyMs: 2 })
      expect(a.events.links).toEqual([`up ${b.id}`])
      expect(b.events.links).toEqual([`up ${a.id}`])
      expect(a.network.links()).toEqual([b.id])
      expect(b.network.links()).toEqual([a.id])
    })

    test("connecting by address alone returns the peer's id", async () => {
      const [a, b] = [await member(), await member()]
      expect(await a.network.connect(undefined, b.addresses, soon())).toBe(b.id)
      expect(a.network.links()).toEqual([b.id])
    })

    test('connecting to an already linked peer is a no-op', async () => {
      const [a, b] = [await member(), await member()]
      await linked(a, b)
      expect(await a.network.connect(b.id, [], soon())).toBe(b.id)
      expect(await a.network.connect(undefined, b.addresses, soon())).toBe(b.id)
      expect(await b.network.connect(a.id, a.addresses, soon())).toBe(a.id)
      expect(a.events.links).toEqual([`up ${b.id}`])
      expect(b.events.links).toEqual([`up ${a.id}`])
    })

    test('simultaneous dials result in a single link', async () => {
      for (let round = 0; round < 5; round++) {
        const [a, b] = [await member(), await member()]
        await Promise.all([
          a.network.connect(b.id, b.addresses, soon()),
          b.network.connect(a.id, a.addresses, soon()),
          a.network.connect(undefined, b.addresses, soon()),
        ])
        await eventually('both links', () => a.events.links.length > 0 && b.events.links.length > 0, { everyMs: 2 })
        a.network.send(b.id, bytes('from a'))
        b.network.send(a.id, bytes('from b'))
        await eventually('a frame each way', () => a.events.frames.length === 1 && b.events.frames.length === 1, {
          everyMs: 2,
        })
        expect(a.events.links).toEqual([`up ${b.id}`])
        expect(b.events.links).toEqual([`up ${a.id}`])
      }
    })

    test('delivers frames intact and in order, and emits a `heard` event for the sender', async () => {
      const [a, b] = [await member(), await member()]
      await linked(a, b)
      for (let i = 0; i < 200; i++) expect(a.network.send(b.id, bytes(`frame ${i}`))).toBe(true)
      await eventually('200 frames', () => b.events.frames.length === 200, { everyMs: 2 })
      expect(b.events.frames).toEqual(Array.from({ length: 200 }, (_, i) => ({ peer: a.id, text: `frame ${i}` })))
      expect(b.events.heardFrom).toEqual(new Set([a.id]))
    })

    test('reports how long a peer has been silent', async () => {
      const [a, b] = [await member(), await member()]
      expect(b.network.silentFor(a.id)).toBe(Number.POSITIVE_INFINITY)
      const began = performance.now()
      await linked(a, b)
      a.network.send(b.id, bytes('hello'))
      await eventually('the frame', () => b.events.frames.length === 1, { everyMs: 2 })
      expect(b.network.silentFor(a.id)).toBeLessThanOrEqual(performance.now() - began)
    })

    test('sends a maximum-size frame and refuses an oversized or empty frame', async () => {
      const [a, b] = [await member(), await member()]
      await linked(a, b)
      expect(a.network.send(b.id, new Uint8Array(LIMITS.linkFrame).fill(97))).toBe(true)
      await eventually('the large frame', () => b.events.frames.length === 1, { everyMs: 5 })
      expect(b.events.frames[0]?.text.length).toBe(LIMITS.linkFrame)
      expect(a.network.send(b.id, new Uint8Array(LIMITS.linkFrame + 1))).toBe(false)
      expect(a.network.send(b.id, new Uint8Array())).toBe(false)
      expect(a.network.links()).toEqual([b.id])
    })

    test('send returns false when there is no link', async () => {
      const [a, b] = [await member(), await member()]
      expect(a.network.send(b.id, bytes('hello'))).toBe(false)
    })

    test('a disconnect emits one clean close on each side and allows reconnecting', async () => {
      const [a, b] = [await member(), await member()]
      await linked(a, b)
      a.network.disconnect(b.id)
      expect(a.network.send(b.id, bytes('too late'))).toBe(false)
      await eventually('both to be told', () => b.events.links.length === 2, { everyMs: 2 })
      expect(a.events.links).toEqual([`up ${b.id}`, `closed ${b.id}`])
      expect(b.events.links).toEqual([`up ${a.id}`, `closed ${a.id}`])
      await linked(b, a)
      expect(a.events.links.at(-1)).toBe(`up ${b.id}`)
      expect(b.events.links.at(-1)).toBe(`up ${a.id}`)
    })

    test.each(['disconnects', 'stops'])('delivers frames sent just before the peer %s', async how => {
      const [a, b] = [await member(), await member()]
      await linked(a, b)
      // Send so many frames that a busy receiver is still reading them when the sender's graceful close times out.
      for (let i = 0; i < 1_000; i++) {
        a.network.send(b.id, bytes(`frame ${i}`))
        await new Promise(setImmediate)
      }
      if (how === 'stops') await a.network.stop()
      else a.network.disconnect(b.id)
      await eventually('the link to end', () => b.events.links.length === 2, { everyMs: 2 })
      expect(b.events.frames).toHaveLength(1_000)
      expect(b.events.links.at(-1)).toBe(`closed ${a.id}`)
    })

    test('stopping closes links cleanly and emits no further local events', async () => {
      const [a, b] = [await member(), await member()]
      await linked(a, b)
      await a.network.stop()
      await a.network.stop()
      await eventually('the goodbye', () => b.events.links.length === 2, { everyMs: 2 })
      expect(b.events.links).toEqual([`up ${a.id}`, `closed ${a.id}`])
      expect(a.events.links).toEqual([`up ${b.id}`])
      expect(a.network.links()).toEqual([])
    })
  })

  describe(`${name}: admission`, () => {
    test('rejects a member of another fleet and emits no events on either side', async () => {
      const [a, b] = [await member('fleet-one'), await member('fleet-two')]
      expect((await failureOf(a.network.connect(b.id, b.addresses, soon()))).failure).toBe('stranger')
      expect((await failureOf(b.network.connect(undefined, a.addresses, soon()))).failure).toBe('stranger')
      for (const { events, network } of [a, b]) {
        expect([events.links, events.frames, events.gossiped, [...events.heardFrom]]).toEqual([[], [], [], []])
        expect(network.links()).toEqual([])
      }
    })

    test('a node can neither dial nor be dialled until it has credentials', async () => {
      const [a, b] = [await member(null), await member('fleet-one')]
      expect((await failureOf(a.network.connect(b.id, b.addresses, soon()))).failure).toBe('stranger')
      expect((await failureOf(b.network.connect(a.id, a.addresses, soon()))).failure).toBe('stranger')
      a.network.publish('members', bytes('to nobody'))
      a.admission.fleet = 'fleet-one'
      a.network.reconsider()
      await linked(a, b)
      await eventually('gossip to flow', () => {
        b.network.publish('members', bytes(`welcome ${Math.random()}`))
        return a.events.gossiped.length > 0
      })
    })

    test('disconnects a revoked peer and rejects its reconnection', async () => {
      const [a, b] = [await member(), await member()]
      await linked(a, b)
      a.admission.revoked.add(b.id)
      a.network.reconsider()
      await eventually('the link to go', () => a.events.links.length === 2 && b.events.links.length === 2)
      expect(a.events.links).toEqual([`up ${b.id}`, `closed ${b.id}`])
      expect((await failureOf(b.network.connect(a.id, a.addresses, soon()))).failure).toBe('stranger')
      expect((await failureOf(a.network.connect(b.id, b.addresses, soon()))).failure).toBe('stranger')
      expect(a.network.links()).toEqual([])
    })

    test("rechecking peers' credentials does not disconnect a peer that is still valid", async () => {
      const [a, b] = [await member(), await member()]
      await linked(a, b)
      a.network.reconsider()
      a.network.send(b.id, bytes('still here'))
      await eventually('the frame', () => b.events.frames.length === 1, { everyMs: 2 })
      expect(a.events.links).toEqual([`up ${b.id}`])
    })
  })

  describe(`${name}: dialling`, () => {
    test('reports why a dial failed: refused, unreachable, wrong peer ("stranger") or aborted', async () => {
      const [a, b, c] = [await member(), await member(), await member()]
      expect((await failureOf(a.network.connect(undefined, [NOBODY], soon()))).failure).toBe('refused')
      expect((await failureOf(a.network.connect(b.id, [NOBODY], soon()))).failure).toBe('refused')
      expect((await failureOf(a.network.connect(b.id, [], soon()))).failure).toBe('unreachable')
      expect((await failureOf(a.network.connect(b.id, c.addresses, soon()))).failure).toBe('stranger')
      expect((await failureOf(a.network.connect(undefined, a.addresses, soon()))).failure).toBe('stranger')
      expect((await failureOf(a.network.connect(b.id, b.addresses, AbortSignal.abort()))).failure).toBe('aborted')
      expect(a.network.links()).toEqual([])
    })

    test('connects if any of the addresses works', async () => {
      const [a, b] = [await member(), await member()]
      expect(await a.network.connect(b.id, [NOBODY, ...b.addresses], soon())).toBe(b.id)
    })

    test('dialling a stopped node is refused', async () => {
      const [a, b] = [await member(), await member()]
      await b.network.stop()
      expect((await failureOf(a.network.connect(b.id, b.addresses, soon()))).failure).toBe('refused')
    })
  })

  describe(`${name}: TCP probes`, () => {
    test('reports a port as open or refused without creating a link', async () => {
      const [a, b, c] = [await member(), await member(), await member()]
      expect(await a.network.tcpProbe(b.addresses, 1_000)).toBe('open')
      expect(await a.network.tcpProbe([NOBODY, ...b.addresses], 1_000)).toBe('open')
      expect(await a.network.tcpProbe([NOBODY], 1_000)).toBe('refused')
      await c.network.stop()
      expect(await a.network.tcpProbe(c.addresses, 1_000)).toBe('refused')
      expect(a.network.links()).toEqual([])
      expect(b.events.links).toEqual([])
    })
  })

  describe(`${name}: gossip`, () => {
    test('delivers a message once to every node except its publisher', async () => {
      const [a, b, c] = [await member(), await member(), await member()]
      await linked(a, b)
      await linked(b, c)
      await eventually('gossip to reach the far end', () => {
        a.network.publish('events', bytes(`probe ${Math.random()}`))
        return c.events.gossiped.length > 0
      })
      a.network.publish('rollouts', bytes('the message'))
      await eventually('the message', () => c.events.gossiped.some(({ text }) => text === 'the message'))
      const [got] = c.events.gossiped.filter(({ text }) => text === 'the message')
      expect(got).toEqual({ topic: 'rollouts', text: 'the message', from: b.id })
      a.network.publish('rollouts', bytes('the last one'))
      await eventually('the last one', () => c.events.gossiped.some(({ text }) => text === 'the last one'))
      for (const { events } of [b, c])
        expect(events.gossiped.filter(({ text }) => text === 'the message')).toHaveLength(1)
      expect(a.events.gossiped).toEqual([])
    })

    test('a node does not forward a message that its validator ignored or rejected', async () => {
      const [a, b, c] = [await member(), await member(), await member()]
      await linked(a, b)
      await linked(b, c)
      await eventually('gossip to reach the far end', () => {
        a.network.publish('events', bytes(`probe ${Math.random()}`))
        return c.events.gossiped.length > 0
      })
      b.events.verdict = 'ignore'
      a.network.publish('events', bytes('not interesting'))
      await eventually('b to see it', () => b.events.gossiped.some(({ text }) => text === 'not interesting'))
      b.events.verdict = 'reject'
      a.network.publish('events', bytes('a lie'))
      await eventually('b to see the lie', () => b.events.gossiped.some(({ text }) => text === 'a lie'))
      b.events.verdict = 'accept'
      b.network.publish('events', bytes('after'))
      await eventually('what b says itself', () => c.events.gossiped.some(({ text }) => text === 'after'))
      expect(c.events.gossiped.some(({ text }) => text === 'not interesting' || text === 'a lie')).toBe(false)
    })

    test.for(['events', 'members', 'rollouts'] as const)(
      'delivers a message on the %s topic even if it is published before a new neighbour subscribes',
      async topic => {
        const [a, b, c] = [await member(), await member(), await member()]
        await linked(b, c)
        await a.network.connect(b.id, b.addresses, soon())
        a.network.publish(topic, bytes('a question'))
        for (const { events } of [b, c])
          await eventually('the question', () => events.gossiped.some(({ text }) => text === 'a question'))
      },
    )

    test('allows publishing without peers but rejects an oversized message', async () => {
      const a = await member()
      a.network.publish('members', bytes('hello'))
      a.network.publish('members', bytes('hello'))
      expect(() => a.network.publish('members', new Uint8Array(LIMITS.gossip + 1))).toThrow(FleetError)
    })

    test('a message of the largest size is delivered', async () => {
      const [a, b] = [await member(), await member()]
      await linked(a, b)
      await eventually('gossip to flow', () => {
        a.network.publish('events', bytes(`probe ${Math.random()}`))
        return b.events.gossiped.length > 0
      })
      a.network.publish('events', new Uint8Array(LIMITS.gossip).fill(97))
      await eventually('the large message', () => b.events.gossiped.some(({ text }) => text.length === LIMITS.gossip))
    })
  })

  describe(`${name}: requests`, () => {
    const withServices = (network: Network) => {
      network.serve('echo', (from, body) => bytes(`${from} said ${text(body)}`))
      network.serve('large', (_from, body) => body)
      network.serve('fail', () => {
        throw new FleetError('conflict', 'another generation is active', { detail: { generation: 8 } })
      })
      network.serve('bug', () => {
        throw new TypeError('x is not a function')
      })
    }

    test("passes the caller's id to the handler and returns its response", async () => {
      const [a, b] = [await member(), await member('fleet-one', withServices)]
      await linked(a, b)
      expect(text(await a.network.request(b.id, 'echo', bytes('hello'), { signal: soon() }))).toBe(`${a.id} said hello`)
    })

    test('a request dials an unconnected peer without making that peer a neighbour', async () => {
      const [a, b] = [await member(), await member('fleet-one', withServices)]
      const answer = await a.network.request(b.id, 'echo', bytes('hi'), { signal: soon(), addresses: b.addresses })
      expect(text(answer)).toBe(`${a.id} said hi`)
      expect(text(await a.network.request(b.id, 'echo', bytes('again'), { signal: soon() }))).toBe(`${a.id} said again`)
      expect([a.events.links, b.events.links]).toEqual([[], []])
      await linked(b, a)
    })

    test('answers 300 concurrent requests', async () => {
      const [a, b] = [await member(), await member('fleet-one', withServices)]
      await linked(a, b)
      const asked = Array.from({ length: 300 }, (_, i) =>
        a.network.request(b.id, 'echo', bytes(String(i)), { signal: soon() }),
      )
      const answers = await Promise.all(asked)
      expect(answers.map(text)).toEqual(Array.from({ length: 300 }, (_, i) => `${a.id} said ${i}`))
    })

    test('round-trips a maximum-size body and rejects a larger body', async () => {
      const [a, b] = [await member(), await member('fleet-one', withServices)]
      await linked(a, b)
      const body = new Uint8Array(LIMITS.rpcMessage).fill(7)
      const answer = await a.network.request(b.id, 'large', body, { signal: soon() })
      expect(Buffer.compare(answer, body)).toBe(0)
      const error = await errorOf(
        a.network.request(b.id, 'large', new Uint8Array(LIMITS.rpcMessage + 1), { signal: soon() }),
      )
      expect(error.code).toBe('too-large')
    })

    test("propagates a handler's error code, message and detail", async () => {
      const [a, b] = [await member(), await member('fleet-one', withServices)]
      await linked(a, b)
      const error = await errorOf(a.network.request(b.id, 'fail', bytes(''), { signal: soon() }))
      expect(error).toBeInstanceOf(FleetError)
      expect([error.code, error.message, error.detail]).toEqual([
        'conflict',
        'another generation is active',
        { generation: 8 },
      ])
      expect((await errorOf(a.network.request(b.id, 'bug', bytes(''), { signal: soon() }))).code).toBe('internal')
      expect((await errorOf(a.network.request(b.id, 'nope', bytes(''), { signal: soon() }))).code).toBe('not-found')
    })

    test('times out a slow request and aborts its handler', async () => {
      let told = false
      const slow = (network: Network) =>
        network.serve('slow', (_from, _body, signal) => {
          return new Promise((_resolve, reject) => {
            signal.addEventListener('abort', () => {
              told = true
              reject(new Error('nobody waits'))
            })
          })
        })
      const [a, b] = [await member(), await member('fleet-one', slow)]
      await linked(a, b)
      const error = await errorOf(a.network.request(b.id, 'slow', bytes(''), { signal: AbortSignal.timeout(100) }))
      expect(error.code).toBe('timeout')
      await eventually('the handler to be told', () => told)
    })

    test('a request to a stopped or unknown peer fails as unavailable', async () => {
      const [a, b] = [await member(), await member('fleet-one', withServices)]
      expect((await errorOf(a.network.request(b.id, 'echo', bytes(''), { signal: soon() }))).code).toBe('unavailable')
      const gone = { signal: soon(), addresses: b.addresses }
      await b.network.stop()
      expect((await errorOf(a.network.request(b.id, 'echo', bytes(''), gone))).code).toBe('unavailable')
    })

    test('an in-flight request fails as unavailable when the peer stops', async () => {
      let asked = false
      const silent = (network: Network) =>
        network.serve('silent', () => {
          asked = true
          return new Promise(() => {})
        })
      const [a, b] = [await member(), await member('fleet-one', silent)]
      await linked(a, b)
      const pending = errorOf(a.network.request(b.id, 'silent', bytes(''), { signal: soon() }))
      await eventually('the request to arrive', () => asked)
      await b.network.stop()
      expect((await pending).code).toBe('unavailable')
    })
  })

  describe(`${name}: channels`, () => {
    const collect = async (channel: Channel): Promise<string[]> => {
      const all: string[] = []
      for await (const frame of channel.frames) all.push(text(frame))
      return all
    }

    test('carries frames in order both ways, and a close ends both sides', async () => {
      const accepted: Promise<string[]>[] = []
      const [a, b] = [
        await member(),
        await member('fleet-one', network =>
          network.acceptChannels('bulk', channel => {
            const back = async () => {
              const got: string[] = []
              for await (const frame of channel.frames) {
                got.push(text(frame))
                await channel.send(bytes(`got ${text(frame)}`))
              }
              return got
            }
            accepted.push(back())
          }),
        ),
      ]
      const channel = await a.network.openChannel(b.id, 'bulk', { signal: soon(), addresses: b.addresses })
      expect(channel.peer).toBe(b.id)
      const answers: string[] = []
      const sending = (async () => {
        for (let i = 0; i < 20; i++) await channel.send(bytes(`frame ${i}`))
      })()
      for await (const frame of channel.frames) {
        answers.push(text(frame))
        if (answers.length === 20) break
      }
      await sending
      channel.close()
      const expected = Array.from({ length: 20 }, (_, i) => `frame ${i}`)
      expect(answers).toEqual(expected.map(frame => `got ${frame}`))
      expect(await accepted[0]).toEqual(expected)
      await expect(channel.send(bytes('late'))).rejects.toMatchObject({ code: 'unavailable' })
    })

    test('delivers frames sent before the channel closed', async () => {
      const got: Promise<string[]>[] = []
      const [a, b] = [
        await member(),
        await member('fleet-one', network =>
          network.acceptChannels('bulk', channel => void got.push(collect(channel))),
        ),
      ]
      const channel = await a.network.openChannel(b.id, 'bulk', { signal: soon(), addresses: b.addresses })
      for (let i = 0; i < 3; i++) await channel.send(new Uint8Array(100_000).fill(97 + i))
      channel.close()
      await eventually('the channel', () => got.length === 1)
      expect((await got[0])?.map(frame => `${frame.length} ${frame[0]}`)).toEqual(['100000 a', '100000 b', '100000 c'])
    })

    test('send fails once the peer has closed the channel', async () => {
      const [a, b] = [
        await member(),
        await member('fleet-one', network => network.acceptChannels('rude', channel => channel.close())),
      ]
      const channel = await a.network.openChannel(b.id, 'rude', { signal: soon(), addresses: b.addresses })
      await eventually('sending to fail', () =>
        channel.send(bytes('anybody there?')).then(
          () => false,
          error => error.code === 'unavailable',
        ),
      )
      expect(await collect(channel)).toEqual([])
    })

    test('closes a channel to an unknown service', async () => {
      const [a, b] = [await member(), await member()]
      const channel = await a.network.openChannel(b.id, 'nope', { signal: soon(), addresses: b.addresses })
      expect(await collect(channel)).toEqual([])
    })

    test('applies back pressure when the receiver does not read', async () => {
      const taken: Channel[] = []
      const [a, b] = [
        await member(),
        await member('fleet-one', network => network.acceptChannels('slow', channel => void taken.push(channel))),
      ]
      const channel = await a.network.openChannel(b.id, 'slow', { signal: soon(), addresses: b.addresses })
      let sent = 0
      const frames = 16
      const sending = (async () => {
        for (; sent < frames; sent++) await channel.send(new Uint8Array(LIMITS.channelFrame).fill(sent))
        channel.close()
      })()
      await eventually('the channel', () => taken.length === 1)
      // A request still gets through, so only the channel is blocked, not the connection.
      await b.network.request(a.id, 'nope', bytes(''), { signal: soon() }).catch(() => {})
      expect(sent).toBeLessThan(frames - 2)
      let received = 0
      for await (const frame of taken[0]!.frames) {
        expect(frame.byteLength).toBe(LIMITS.channelFrame)
        expect([frame[0], frame.at(-1)]).toEqual([received, received])
        received++
      }
      await sending
      expect(received).toBe(frames)
    })

    test('a frame over the limit is refused before it is sent', async () => {
      const [a, b] = [await member(), await member('fleet-one', network => network.acceptChannels('bulk', () => {}))]
      const channel = await a.network.openChannel(b.id, 'bulk', { signal: soon(), addresses: b.addresses })
      await expect(channel.send(new Uint8Array(LIMITS.channelFrame + 1))).rejects.toMatchObject({ code: 'too-large' })
      channel.close()
    })

    test('a channel ends when the peer stops', async () => {
      const [a, b] = [await member(), await member('fleet-one', network => network.acceptChannels('bulk', () => {}))]
      const channel = await a.network.openChannel(b.id, 'bulk', { signal: soon(), addresses: b.addresses })
      const end = collect(channel)
      await b.network.stop()
      expect(await end).toEqual([])
    })
  })
}
