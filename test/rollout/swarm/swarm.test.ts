import * as fc from 'fast-check'
import { expect, test } from 'vitest'
import { type ChunkRef, millis, type NodeId, seededRandom, sha256 } from '../../../protocol/index.ts'
import { createSwarm, type Swarm, type SwarmEffect, type SwarmInput } from '../../../rollout/index.ts'
import { caseCount } from '../../sim/seeds.ts'

// Runs real swarm machines on a virtual clock, with honest peers and one that may send corrupt chunks.

const LATENCY = 5
/** Milliseconds to upload one chunk at 16 MB/s. */
const SENDING = 4
const LIMIT = 10 * 60_000

interface World {
  readonly downloaders: number
  readonly chunks: number
  /** The percentage of chunks that are corrupted by the liar, a malicious peer that has the whole image. */
  readonly lies: number
  /** The start and end of the seed's outage, in milliseconds. */
  readonly away: readonly [number, number]
  readonly seed: number
}

interface Outcome {
  /** Each downloader's completion time, or undefined if it never finished. */
  readonly doneAt: readonly (number | undefined)[]
  readonly banned: ReadonlySet<string>
  /** The number of chunks uploaded by the seed and the malicious peer, divided by the number of chunks in the image. */
  readonly uploaded: number
}

function run(world: World): Outcome {
  const random = seededRandom(world.seed)
  const chunks: ChunkRef[] = Array.from({ length: world.chunks }, (_, index) => ({
    digest: sha256(Buffer.from(`chunk ${index}`)),
    length: 64 * 1024,
  }))
  const everything = new Uint8Array(Math.ceil(chunks.length / 8)).fill(0xff)
  const agenda: { at: number; order: number; run: () => void }[] = []
  let order = 0
  let now = 0
  let sent = 0
  const later = (delay: number, what: () => void): void => {
    agenda.push({ at: now + delay, order: order++, run: what })
  }

  interface Downloader {
    readonly id: NodeId
    readonly swarm: Swarm
    readonly have: Set<number>
    wake: number
    doneAt: number | undefined
  }
  const banned = new Set<string>()
  const seedUp = (): boolean => now < world.away[0] || now >= world.away[1]
  const freeAt = new Map<NodeId, number>()
  /** The delivery delay of a chunk queued now. Each source sends one chunk at a time. */
  const transfer = (peer: NodeId): number => {
    const free = Math.max(now, freeAt.get(peer) ?? 0) + SENDING
    freeAt.set(peer, free)
    return free - now + LATENCY
  }
  const serve = (peer: NodeId, to: Downloader, index: number): void => {
    if (peer === 'seed') {
      if (!seedUp()) return
      sent += 1
      return later(transfer(peer), () => feed(to, { type: 'chunk', peer, index, good: true }))
    }
    if (peer === 'liar') {
      const good = random.int(100) >= world.lies
      if (good) sent += 1
      return later(transfer(peer), () => feed(to, { type: 'chunk', peer, index, good }))
    }
    const from = all.find(({ id }) => id === peer)!
    if (!from.have.has(index)) return later(LATENCY, () => feed(to, { type: 'refused', peer, index }))
    later(transfer(peer), () => feed(to, { type: 'chunk', peer, index, good: true }))
  }
  const feed = (to: Downloader, input: SwarmInput): void => {
    if (input.type === 'chunk' && input.good && !to.have.has(input.index)) {
      to.have.add(input.index)
      for (const other of all)
        if (other !== to) later(LATENCY, () => feed(other, { type: 'has', peer: to.id, indexes: [input.index] }))
    }
    for (const effect of to.swarm.step(millis(now), input)) perform(to, effect)
  }
  const perform = (to: Downloader, effect: SwarmEffect): void => {
    switch (effect.type) {
      case 'request':
        for (const index of effect.indexes) later(LATENCY, () => serve(effect.peer, to, index))
        return
      case 'ban':
        banned.add(effect.peer)
        return
      case 'drop':
        // The daemon reconnects at its next provider lookup.
        return later(500, () => meet(to, effect.peer))
      case 'wakeAt': {
        to.wake += 1
        const { wake } = to
        return later(Math.max(0, effect.at - now), () => to.wake === wake && feed(to, { type: 'wake' }))
      }
      case 'done':
        to.doneAt = now
        return
      case 'cancel':
        return
      default:
        return effect satisfies never
    }
  }
  const bits = ({ have }: Downloader): Uint8Array => {
    const has = new Uint8Array(everything.byteLength)
    for (const index of have) has[index >> 3]! |= 1 << (index & 7)
    return has
  }
  const meet = (to: Downloader, peer: NodeId): void => {
    if (peer === 'seed' && !seedUp()) return later(500, () => meet(to, peer))
    const has = peer === 'seed' || peer === 'liar' ? everything : bits(all.find(({ id }) => id === peer)!)
    feed(to, { type: 'peer', peer, has })
  }

  const all: Downloader[] = Array.from({ length: world.downloaders }, (_, index) => ({
    id: `node ${index}` as NodeId,
    swarm: createSwarm({
      self: `node ${index}` as NodeId,
      chunks,
      have: () => false,
      random: seededRandom(random.int(0x3fff_ffff)),
    }),
    have: new Set(),
    wake: 0,
    doneAt: undefined,
  }))
  const sources = ['seed', ...(world.lies > 0 ? ['liar'] : [])] as NodeId[]
  for (const to of all) {
    later(random.int(50), () => feed(to, { type: 'wake' }))
    for (const peer of [...sources, ...all.map(({ id }) => id)])
      if (peer !== to.id) later(50 + random.int(200), () => meet(to, peer))
    later(world.away[0], () => feed(to, { type: 'gone', peer: 'seed' as NodeId }))
    later(world.away[1], () => meet(to, 'seed' as NodeId))
  }
  while (agenda.length > 0 && all.some(({ doneAt }) => doneAt === undefined)) {
    let first = 0
    for (let at = 1; at < agenda.length; at++) {
      const [a, b] = [agenda[at]!, agenda[first]!]
      if (a.at < b.at || (a.at === b.at && a.order < b.order)) first = at
    }
    const [next] = agenda.splice(first, 1)
    now = next!.at
    if (now > LIMIT) break
    next!.run()
  }
  return { doneAt: all.map(({ doneAt }) => doneAt), banned, uploaded: sent / chunks.length }
}

const CALM = { lies: 0, away: [LIMIT, LIMIT] } as const

test('all downloads finish despite corrupt chunks and seed outages, and no honest peer is banned', async () => {
  await fc.assert(
    fc.property(
      fc.record({
        downloaders: fc.integer({ min: 1, max: 5 }),
        chunks: fc.integer({ min: 1, max: 60 }),
        lies: fc.integer({ min: 0, max: 60 }),
        away: fc
          .tuple(fc.integer({ min: 0, max: 2_000 }), fc.integer({ min: 0, max: 20_000 }))
          .map(([from, length]) => [from, from + length] as const),
        seed: fc.nat(0x3fff_ffff),
      }),
      world => {
        const { doneAt, banned } = run(world)
        expect(doneAt).not.toContain(undefined)
        expect([...banned].filter(peer => peer !== 'liar')).toEqual([])
      },
    ),
    { numRuns: caseCount(60) },
  )
}, 60_000)

test('bans a peer that sends a corrupt chunk, and fetches the chunk elsewhere', () => {
  for (let seed = 0; seed < 20; seed++) {
    const { doneAt, banned } = run({ downloaders: 3, chunks: 50, lies: 30, away: [0, 3_000], seed })
    expect(doneAt).not.toContain(undefined)
    expect(banned).toEqual(new Set(['liar']))
  }
})

test('a seed with eight downloaders uploads less than twice the image size', () => {
  const { doneAt, uploaded } = run({ ...CALM, downloaders: 8, chunks: 200, seed: 1 })
  expect(doneAt).not.toContain(undefined)
  expect(uploaded).toBeLessThan(2)
})

test('messages from other peers do not postpone the check for unresponsive peers', () => {
  const chunks = Array.from({ length: 500 }, (_, at) => ({ digest: sha256(Buffer.from(`${at}`)), length: 65_536 }))
  const [silent, chatty] = ['silent', 'chatty'] as NodeId[] as [NodeId, NodeId]
  const swarm = createSwarm({ self: 'self' as NodeId, chunks, have: () => false, random: seededRandom(1) })
  let wakes = Number.POSITIVE_INFINITY
  const step = (now: number, ...inputs: SwarmInput[]): void => {
    for (const effect of swarm.step(millis(now), ...inputs)) if (effect.type === 'wakeAt') wakes = effect.at
  }
  step(0, { type: 'wake' }, { type: 'peer', peer: silent, has: new Uint8Array(63).fill(0xff) })
  step(0, { type: 'peer', peer: chatty, has: new Uint8Array(63) })
  for (let at = 1; at < 400; at++) {
    step(at, { type: 'has', peer: chatty, indexes: [at] })
    expect(wakes).toBeLessThanOrEqual(1_000)
  }
})

test('downloaders request different chunks from the only peer that has them', () => {
  const chunks = Array.from({ length: 25 }, (_, at) => ({ digest: sha256(Buffer.from(`${at}`)), length: 1_000 }))
  const ids = Array.from({ length: 7 }, (_, at) => `node${at}` as NodeId)
  const holder = 'holder' as NodeId
  const all = new Uint8Array(4).fill(0xff, 0, 3) // lacks the last chunk, so it is not a seed
  const asked = ids.flatMap((self, at) => {
    const swarm = createSwarm({ self, chunks, have: () => false, random: seededRandom(at) })
    const others = ids.filter(id => id !== self)
    const known = [...others, holder].map(
      peer => ({ type: 'peer', peer, has: peer === holder ? all : new Uint8Array(4) }) as const,
    )
    return swarm.step(millis(1), ...known).flatMap(effect => (effect.type === 'request' ? effect.indexes : []))
  })
  expect(new Set(asked).size).toBe(24)
  // Allow a few duplicate requests. The downloaders divide the chunks among themselves, and a downloader that is
  // assigned none still requests one chunk to avoid idling.
  expect(asked.length).toBeLessThan(24 + ids.length)
})
