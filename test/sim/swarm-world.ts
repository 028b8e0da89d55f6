import { MAX_RUN_BYTES } from '../../daemon/images/transfer/wire.ts'
import { type ChunkRef, type Digest, millis, type NodeId, seededRandom } from '../../protocol/index.ts'
import { createSuperSeeder, createSwarm, type Swarm, type SwarmEffect, type SwarmInput } from '../../rollout/index.ts'

/*
 * Simulates distributing an image from one seed, with real swarm machines in virtual time. A sender serves batches of
 * chunks round-robin, as TCP shares a link. A batch occupies the sender's and the receiver's link at the same time.
 * Headers, packet loss and CPU time are not modelled.
 */

export interface SwarmWorldInit {
  readonly seed: number
  readonly receivers: number
  readonly chunks: readonly ChunkRef[]
  /** Each peer's bandwidth in bytes per millisecond, in each direction. */
  readonly rate: number
  /** Overrides `rate` for the seed. */
  readonly seedRate?: number
  /** Overrides `rate` for the last receiver. */
  readonly lastRate?: number
  /** The one-way latency in milliseconds. */
  readonly latency: number
  /** Milliseconds between announcements of new chunks, as in daemon/images/transfer/have-messages.ts. */
  readonly tellEvery: number
  /** The number of extra peers that announce interest but never request a chunk. */
  readonly idlers?: number
  /** Maps a peer's index to its zone; the seed is peer 0. By default there is one zone. */
  readonly zoneOf?: (peer: number) => number
  /** Whether a peer's zone is behind NAT. */
  readonly isBehindNat?: (peer: number) => boolean
  /** Whether a receiver is connected to a peer. The default is a full mesh. */
  readonly sees?: (receiver: number, peer: number) => boolean
  /** False disables super-seeding, as in older daemons. */
  readonly handouts?: boolean
}

export interface SwarmResult {
  /** The receivers' completion times in milliseconds, in ascending order. */
  readonly finished: readonly number[]
  /** The number of bytes that the seed sent. */
  readonly uploaded: number
  /** The time in milliseconds by which every chunk had reached at least one receiver. */
  readonly spread: number
  /** The number of duplicate bytes received. */
  readonly twice: number
  /** The total number of messages that carried chunks. */
  readonly runs: number
  /** The bytes that each zone received from other zones. */
  readonly crossed: ReadonlyMap<number, number>
}

interface Peer {
  readonly id: NodeId
  readonly swarm: Swarm | undefined
  readonly has: Uint8Array
  /** Outstanding chunk requests, by peer. */
  readonly waiting: Map<number, Set<number>>
  turn: number
  sending: boolean
  downFreeAt: number
  wakeAt: number
  news: number[]
  finishedAt: number | undefined
}

export function runSwarm(init: SwarmWorldInit): SwarmResult {
  const {
    chunks,
    rate,
    seedRate = rate,
    lastRate = rate,
    latency,
    zoneOf = () => 0,
    idlers = 0,
    sees = () => true,
  } = init
  const rateOf = (peer: number): number => (peer === 0 ? seedRate : peer === init.receivers ? lastRate : rate)
  const lacking = new Set(chunks.keys())
  let spread = 0
  const crossed = new Map<number, number>()
  const agenda = new Map<number, (() => void)[]>()
  const times: number[] = []
  let now = 0
  let uploaded = 0
  let twice = 0
  let runs = 0

  const at = (time: number, what: () => void): void => {
    const when = Math.max(time, now)
    const there = agenda.get(when)
    if (there !== undefined) return void there.push(what)
    agenda.set(when, [what])
    // A sorted array is simpler than a heap, and fast enough for a few hundred entries.
    let low = 0
    let high = times.length
    while (low < high) {
      const middle = (low + high) >> 1
      if (times[middle]! > when) low = middle + 1
      else high = middle
    }
    times.splice(low, 0, when)
  }

  const size = Math.ceil(chunks.length / 8)
  const peers = Array.from({ length: init.receivers + 1 + idlers }, (_, index): Peer => {
    const id = `12D3KooWsim${index}` as NodeId
    const has = new Uint8Array(size)
    if (index === 0) has.fill(0xff)
    const holds = (chunk: number): boolean => (has[chunk >> 3]! & (1 << (chunk & 7))) !== 0
    const swarm =
      index === 0 || index > init.receivers
        ? undefined
        : createSwarm({
            self: id,
            chunks,
            have: holds,
            random: seededRandom(init.seed * 1_000 + index),
            isFast: () => rateOf(index) > 256,
            isNear: peer => zoneOf(indexOf.get(peer)!) === zoneOf(index),
            isRemote: peer =>
              zoneOf(indexOf.get(peer)!) !== zoneOf(index) &&
              [index, indexOf.get(peer)!].every(end => init.isBehindNat?.(end)),
          })
    const rest = { turn: 0, sending: false, downFreeAt: 0, wakeAt: Number.POSITIVE_INFINITY, finishedAt: undefined }
    return { id, swarm, has, waiting: new Map(), news: [], ...rest }
  })
  const indexOf = new Map(peers.map(({ id }, index) => [id, index]))
  const takers = peers.map(() => {
    const handouts = createSuperSeeder(chunks.length)
    return peers.map(() => handouts.join())
  })

  const input = (self: number, ...next: readonly SwarmInput[]): void => {
    const peer = peers[self]!
    for (const effect of peer.swarm?.step(millis(Math.floor(now)), ...next) ?? []) perform(self, peer, effect)
  }
  const perform = (self: number, peer: Peer, effect: SwarmEffect): void => {
    switch (effect.type) {
      case 'request':
      case 'cancel': {
        const from = indexOf.get(effect.peer)!
        return at(now + latency, () => {
          const waiting = peers[from]!.waiting.get(self) ?? new Set()
          peers[from]!.waiting.set(self, waiting)
          if (effect.type === 'cancel') {
            for (const chunk of effect.indexes) waiting.delete(chunk)
            return
          }
          const { granted, given } = takers[from]![self]!.ask(
            effect.indexes,
            effect.firstCopy && init.handouts !== false,
          )
          for (const chunk of granted) waiting.add(chunk)
          if (given.length > 0)
            at(now + latency, () => input(self, { type: 'given', peer: effect.peer, indexes: given }))
          send(from)
        })
      }
      case 'wakeAt': {
        const when = Math.max(effect.at, now + 1)
        peer.wakeAt = when
        return at(when, () => {
          if (peer.wakeAt === when && peer.finishedAt === undefined) input(self, { type: 'wake' })
        })
      }
      case 'done':
        peer.finishedAt = now
        return
      case 'ban':
      case 'drop':
        throw new Error(`a peer that does nothing wrong is given up: ${effect.reason}`)
      default:
        return effect satisfies never
    }
  }

  const send = (from: number): void => {
    const sender = peers[from]!
    if (sender.sending) return
    const order = [...sender.waiting].filter(([, waiting]) => waiting.size > 0).sort(([a], [b]) => a - b)
    if (order.length === 0) return
    const [to, waiting] = order.find(([index]) => index > sender.turn) ?? order[0]!
    sender.turn = to
    const run: number[] = []
    let length = 0
    for (const chunk of waiting) {
      if (run.length > 0 && (chunk !== run.at(-1)! + 1 || length + chunks[chunk]!.length > MAX_RUN_BYTES)) break
      waiting.delete(chunk)
      run.push(chunk)
      length += chunks[chunk]!.length
    }
    runs += 1
    sender.sending = true
    const takes = length / rateOf(from)
    if (from === 0) uploaded += length
    const receiver = peers[to]!
    const through = Math.max(receiver.downFreeAt, now) + Math.max(takes, length / rateOf(to))
    receiver.downFreeAt = through
    at(now + takes, () => {
      sender.sending = false
      send(from)
    })
    at(through + latency, () => arrive(from, to, run))
  }
  const arrive = (from: number, to: number, run: readonly number[]): void => {
    const receiver = peers[to]!
    for (const chunk of run) {
      const bit = 1 << (chunk & 7)
      if (zoneOf(from) !== zoneOf(to)) crossed.set(zoneOf(to), (crossed.get(zoneOf(to)) ?? 0) + chunks[chunk]!.length)
      if (lacking.delete(chunk) && lacking.size === 0) spread = now
      if ((receiver.has[chunk >> 3]! & bit) !== 0) twice += chunks[chunk]!.length
      else if (receiver.news.push(chunk) === 1) at(now + init.tellEvery, () => tell(to))
      receiver.has[chunk >> 3] = receiver.has[chunk >> 3]! | bit
    }
    input(to, ...run.map((index): SwarmInput => ({ type: 'chunk', peer: peers[from]!.id, index, good: true })))
  }
  const tell = (from: number): void => {
    const indexes = peers[from]!.news
    peers[from]!.news = []
    for (let to = 1; to < peers.length; to++)
      if (to !== from && sees(to, from))
        at(now + latency, () => input(to, { type: 'has', peer: peers[from]!.id, indexes }))
  }

  for (let self = 1; self <= init.receivers; self++)
    for (let other = 0; other < peers.length; other++)
      if (other !== self && sees(self, other))
        at(2 * latency, () => input(self, { type: 'peer', peer: peers[other]!.id, has: peers[other]!.has.slice() }))

  for (let time = times.pop(); time !== undefined; time = times.pop()) {
    now = time
    const due = agenda.get(time)!
    for (let next = 0; next < due.length; next++) due[next]!()
    agenda.delete(time)
    if (peers.every(({ swarm, finishedAt }) => swarm === undefined || finishedAt !== undefined)) break
    if (now > 3_600_000) throw new Error('an hour has passed and somebody still lacks something')
  }
  return {
    finished: peers
      .slice(1, init.receivers + 1)
      .map(({ finishedAt }) => finishedAt!)
      .sort((a, b) => a - b),
    uploaded,
    spread,
    twice,
    runs,
    crossed,
  }
}

/**
 * Generates random chunks with sizes uniformly distributed from 16 to 112 KiB. The last chunk is truncated so that the
 * sizes sum to `total`.
 */
export function someChunks(seed: number, total: number): ChunkRef[] {
  const random = seededRandom(seed)
  const chunks: ChunkRef[] = []
  for (let left = total; left > 0;) {
    const length = Math.min(left, 16_384 + random.int(98_304))
    const digest = Array.from({ length: 8 }, () => random.int(0x1_0000_0000).toString(16).padStart(8, '0')).join('')
    chunks.push({ digest: digest as Digest, length })
    left -= length
  }
  return chunks
}
