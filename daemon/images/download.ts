import type { Logger } from 'pino'
import {
  type Digest,
  FleetError,
  type Millis,
  millis,
  type NodeId,
  type Random,
  toFleetError,
} from '../../protocol/index.ts'
import {
  createSwarm,
  type ImageStore,
  type StoredImage,
  type SwarmEffect,
  type SwarmInput,
  verifyRun,
} from '../../rollout/index.ts'
import type { Channel, Network } from '../network/index.ts'
import { timeLimit } from '../time-limit.ts'
import { createLeftAlone } from './left-alone.ts'
import { createLikes } from './likes.ts'
import type { Pacer } from './pacer.ts'
import { unpack } from './packing.ts'
import { createPartners, MAX_PEERS, PICK_EVERY } from './partners.ts'
import { type Creditor, createCreditor, createPartReader } from './parts.ts'
import type { Room } from './room.ts'
import type { Throttle } from './throttle.ts'
import type { Traffic } from './traffic.ts'
import { ACCEPTS, decodeMessage, encodeMessage, MAX_LIKES, type Message, SERVICE } from './wire.ts'

type ChunkMessage = Extract<Message, { type: 'chunk' | 'packed' | 'patch' }>

/** Wrong patches after which a peer is told no more of what is here. Some may be this node's own: what they were made for is gone. */
const MAX_WRONG = 3
/** How often new providers are looked for, and lost ones tried again. Milliseconds. */
const LOOK_EVERY = 500
/** So many more at the beginning, when those who fetch at the same time become known one after the other. */
const FIRST_LOOKS = 8
/** Looks that find nothing new until the oldest channel is opened afresh: a minute's. */
const AFRESH = 120
/** After so many looks in which nothing came, and nobody is asked for anything, one of too many peers makes way for another. */
const USELESS = 12
/** What came here by another way is looked for in one of so many looks in which nothing came. */
const ELSEWHERE = 8

export interface DownloadInit {
  readonly image: StoredImage
  readonly store: ImageStore
  readonly network: Network
  readonly traffic: Traffic
  readonly throttle: Throttle
  readonly pacer: Pacer
  readonly storing: Room
  readonly providers: (image: Digest) => readonly NodeId[]
  /** Who downloads this image from this node. */
  readonly takers?: () => readonly NodeId[]
  /** Whether a peer is in this node's zone. */
  readonly isNear: (peer: NodeId) => boolean
  /** Whether a peer says that it has all of this image. */
  readonly isSeed?: (peer: NodeId) => boolean
  readonly now: () => Millis
  readonly random: Random
  readonly log: Logger
  /** Which chunks are to be brought in; all of them where it is left out. */
  readonly wanted?: (index: number) => boolean
  /** A chunk is verified and on disk: others may have it. */
  stored(index: number): void
  /** Something of a chunk has come. */
  partCame?(): void
  progressed(progress: { done: number; total: number; peers: number }): void
}

/** Brings in what is missing of an image, or what is wanted of that. Resolves when all of it is verified and on disk; goes on for as long as it takes. Rejects on `no-space` and when it is cancelled. */
export function download(init: DownloadInit, signal: AbortSignal): Promise<void> {
  const {
    image,
    store,
    network,
    traffic,
    storing,
    log,
    wanted = () => true,
    takers = () => [],
    isSeed = () => false,
  } = init
  const { digest, index } = image
  const swarm = createSwarm({
    self: network.self,
    chunks: index,
    have: at => !wanted(at) || store.has(index[at]!.digest),
    random: init.random,
    isNear: init.isNear,
    isFast: () => init.pacer.free,
  })
  /** Chunks that are not known to be here yet, and where each of them occurs: an image may have one many times. */
  const lacking = new Map<Digest, number[]>()
  for (const [at, { digest: chunk }] of index.entries()) {
    if (!wanted(at) || store.has(chunk)) continue
    const others = lacking.get(chunk)
    if (others === undefined) lacking.set(chunk, [at])
    else others.push(at)
  }
  const channels = new Map<NodeId, Channel>()
  const creditors = new Map<NodeId, Creditor>()
  /** What of each channel's bytes the swarm has been told of. */
  const told = new WeakMap<Channel, number>()
  const likes = createLikes(image, store)
  /** Of channels that understand it: which chunks they were told of what is here in their place. */
  const liked = new WeakMap<Channel, Set<number>>()
  /** Patches that did not make their chunk, by who sent them. */
  const wrong = new Map<NodeId, number>()
  /** What is still to be said on a channel before anything else. */
  const saying = new WeakMap<Channel, Promise<void>>()
  const connecting = new Set<NodeId>()
  const alone = createLeftAlone()
  const partners = createPartners({ ...init, alone, isSeed })
  const banned = new Set<NodeId>()
  const over = new AbortController()
  const either = AbortSignal.any([signal, over.signal])

  return new Promise((resolve, reject) => {
    let wakeTimer: NodeJS.Timeout | undefined
    /** When the timer comes, and when the swarm wants to be woken: then, or later. */
    let wakesAt: Millis | undefined
    let wakeDue: Millis = millis(0)
    let lookTimer: NodeJS.Timeout | undefined
    let firstLooks: NodeJS.Timeout[] = []
    /** What was there at the last look, and how many looks have found no more. */
    let found = { done: 0, idle: 0 }
    let inputs: SwarmInput[] = []
    const end = (error?: FleetError): void => {
      if (over.signal.aborted) return
      over.abort()
      clearTimeout(wakeTimer)
      clearInterval(lookTimer)
      firstLooks.forEach(clearTimeout)
      inputs = []
      signal.removeEventListener('abort', cancelled)
      for (const channel of channels.values()) channel.close()
      for (const creditor of creditors.values()) creditor.close()
      init.pacer.heard(channels, 0, false)
      if (error === undefined) resolve()
      else reject(error)
    }
    const cancelled = (): void =>
      end(
        new FleetError(
          'timeout',
          `fetching ${image.manifest.name}:${image.manifest.version} was cancelled; what has arrived is kept`,
        ),
      )

    /** All that happens in one turn of the loop is one step for the swarm: the more there is to do, the more is done at a time. */
    const input = (next: SwarmInput): void => {
      if (over.signal.aborted) return
      if (inputs.length === 0) setImmediate(step)
      inputs.push(next)
    }
    const step = (): void => {
      if (over.signal.aborted) return
      const news = inputs
      inputs = []
      let came = 0
      let busy = false
      const woken = news.some(({ type }) => type === 'wake')
      for (const [peer, channel] of channels) {
        came += channel.receivedBytes - (told.get(channel) ?? 0)
        busy ||= swarm.asked(peer).bytes > 0
        // A slow link takes longer for a chunk than a peer may be silent.
        let heard = told.get(channel) !== channel.receivedBytes
        told.set(channel, channel.receivedBytes)
        if (woken) {
          const creditor = creditors.get(peer)
          creditor?.consider()
          // Who may not send is not slow: it is this node that has no room for it now.
          heard ||= creditor?.starves() === true
        }
        if (heard) news.unshift({ type: 'heard', peer })
      }
      init.pacer.heard(channels, came, busy)
      for (const effect of swarm.step(init.now(), ...news)) perform(effect)
      let progressed = false
      for (const each of news) {
        if (each.type === 'chunk' || each.type === 'refused') creditors.get(each.peer)?.consider()
        progressed ||= each.type === 'chunk' && each.good
      }
      if (progressed) init.progressed(swarm.progress())
    }
    const wind = (at: Millis): void => {
      clearTimeout(wakeTimer)
      wakesAt = at
      wakeTimer = setTimeout(
        () => {
          wakesAt = undefined
          if (wakeDue > init.now()) wind(wakeDue)
          else input({ type: 'wake' })
        },
        Math.max(0, at - init.now()),
      )
    }
    const perform = (effect: SwarmEffect): void => {
      switch (effect.type) {
        case 'request':
        case 'cancel':
          say(effect)
          creditors.get(effect.peer)?.consider()
          return
        case 'ban':
          banned.add(effect.peer)
          traffic.at(digest, effect.peer).banned = effect.reason
          log.error(
            { peer: effect.peer, image: digest, reason: effect.reason },
            `peer ${effect.peer} is banned for image ${image.manifest.name}:${image.manifest.version}: ${effect.reason}`,
          )
          lose(effect.peer)
          return
        case 'drop':
          log.warn({ peer: effect.peer, image: digest }, `peer ${effect.peer} is given up: ${effect.reason}`)
          alone.gaveUp(effect.peer, init.now())
          lose(effect.peer)
          return
        case 'wakeAt':
          // It is put off with nearly every step: a timer that comes too early is wound up again, which is rare.
          if (wakesAt === undefined || effect.at < wakesAt) wind(effect.at)
          wakeDue = effect.at
          return
        case 'done':
          return end()
        default:
          return effect satisfies never
      }
    }
    /** In the order in which it is to be said, though a request may have to be read for. */
    const say = (effect: Extract<SwarmEffect, { type: 'request' | 'cancel' }>): void => {
      const { type, peer, indexes } = effect
      const channel = channels.get(peer)
      if (channel === undefined) return
      const before = saying.get(channel)
      const told = type === 'request' ? liked.get(channel) : undefined
      const send = async (): Promise<void> => {
        await channel.send(encodeMessage(effect))
        if (type === 'cancel') for (const at of indexes) liked.get(channel)?.delete(at)
      }
      if (before === undefined && told === undefined) return void send().catch(() => lose(peer))
      const now = (before ?? Promise.resolve()).then(async () => {
        for (const at of told === undefined ? [] : indexes) {
          if (told!.size >= MAX_LIKES || (wrong.get(peer) ?? 0) >= MAX_WRONG) break
          const like = await likes.like(at)
          if (like === undefined) continue
          told!.add(at)
          await channel.send(encodeMessage(like))
        }
        await send()
      })
      saying.set(
        channel,
        now.catch(() => lose(peer)),
      )
    }
    const lose = (peer: NodeId): void => {
      const channel = channels.get(peer)
      if (channel === undefined) return
      channels.delete(peer)
      creditors.get(peer)?.close()
      creditors.delete(peer)
      channel.close()
      input({ type: 'gone', peer })
    }

    const plainOf = async (message: ChunkMessage): Promise<Uint8Array | undefined> => {
      const ref = index[message.index]
      if (ref === undefined) return undefined
      if (message.type === 'patch') return likes.patched(message)
      return message.type === 'chunk' ? message.bytes : unpack(message.bytes, ref.length)
    }
    /** What is here may have gone meanwhile, which is no fault of the peer's: it is asked once more, without a like. */
    const mispatched = (peer: NodeId, channel: Channel, at: number): void => {
      const times = (wrong.get(peer) ?? 0) + 1
      wrong.set(peer, times)
      if (times === MAX_WRONG)
        log.warn(
          { peer, image: digest },
          `peer ${peer} has sent ${times} patches that do not make their chunks: it is asked for chunks whole`,
        )
      // Somebody else has brought it meanwhile.
      if (store.has(index[at]!.digest)) return input({ type: 'chunk', peer, index: at, good: true })
      // Not waited for: a peer that does not read would keep the room of what is on its way to the disk.
      channel.send(encodeMessage({ type: 'request', indexes: [at] })).catch(() => lose(peer))
    }
    /** It is on this disk, wherever it came from: nobody is asked for it any more, and others may have it, at every place where it occurs. `but`: the swarm knows of that one. */
    const arrived = (chunk: Digest, but?: number): void => {
      for (const at of lacking.get(chunk) ?? []) {
        if (at !== but) input({ type: 'chunk', peer: network.self, index: at, good: true })
        init.stored(at)
      }
      lacking.delete(chunk)
    }
    const accept = (peer: NodeId, channel: Channel, message: ChunkMessage): Promise<void> =>
      take(peer, channel, message).finally(() => channel.memory.giveBack(message.bytes))
    const take = async (peer: NodeId, channel: Channel, message: ChunkMessage): Promise<void> => {
      const { type, index: at, bytes } = message
      const told = liked.get(channel)?.delete(at) === true
      // It was cancelled, and is what the peer had begun to send.
      if (type === 'patch' && !told && index[at] !== undefined && store.has(index[at].digest)) return
      const plain = type === 'patch' && !told ? undefined : await plainOf(message)
      const chunks = plain === undefined ? { bad: at } : verifyRun(index, at, plain)
      if ('bad' in chunks && type === 'patch' && told) {
        traffic.at(digest, peer).received += bytes.byteLength
        return mispatched(peer, channel, at)
      }
      if ('bad' in chunks) return input({ type: 'chunk', peer, index: chunks.bad, good: false })
      traffic.at(digest, peer).received += bytes.byteLength
      if (type === 'patch') likes.paid(plain!.byteLength - bytes.byteLength)
      try {
        await store.put(...chunks)
        alone.delivered(peer)
        for (const [behind, chunk] of chunks.entries()) {
          liked.get(channel)?.delete(at + behind)
          input({ type: 'chunk', peer, index: at + behind, good: true })
          arrived(chunk.digest, at + behind)
        }
      } catch (error) {
        end(toFleetError(error))
      }
    }

    const read = async (peer: NodeId, channel: Channel): Promise<void> => {
      const parts = createPartReader()
      const creditor = createCreditor({
        channel,
        throttle: init.throttle,
        pacer: init.pacer,
        asked: () => swarm.asked(peer),
        signal: either,
      })
      creditors.set(peer, creditor)
      try {
        await channel.send(encodeMessage({ type: 'open', image: digest, accepts: ACCEPTS }))
        creditor.consider()
        for await (const frame of channel.frames) {
          let message = decodeMessage(frame)
          if (message.type === 'part') {
            creditor.came(message.bytes.byteLength)
            init.partCame?.()
            const whole = parts.take(message)
            channel.memory.giveBack(frame)
            if (whole === undefined) continue
            message = whole
          }
          switch (message.type) {
            case 'bitmap':
              if (message.has.byteLength === 0 && index.length > 0) return alone.wasOfNoUse(peer, init.now())
              if (message.patches && likes.isWorthTrying()) liked.set(channel, new Set())
              input({ type: 'peer', peer, has: message.has })
              break
            case 'has':
            case 'given':
              input({ type: message.type, peer, indexes: message.indexes })
              break
            case 'chunk':
            case 'packed':
            case 'patch':
              // Not awaited: the next chunk is read while this one is unpacked, hashed and written.
              storing.enter(
                Math.max(index[message.index]?.length ?? 0, message.bytes.byteLength),
                accept(peer, channel, message),
              )
              if (storing.isFull()) await storing.hasRoom()
              break
            case 'refused':
              liked.get(channel)?.delete(message.index)
              input({ type: 'refused', peer, index: message.index })
              break
            default:
              return
          }
        }
      } catch (error) {
        log.debug({ peer, reason: toFleetError(error).message }, 'a download channel ended')
      } finally {
        if (channels.get(peer) === channel) {
          // It ended what it still owed: called again at once, it may do the same again and again.
          if (swarm.asked(peer).chunks > 0 && !over.signal.aborted) alone.gaveUp(peer, init.now())
          lose(peer)
        }
      }
    }

    /** Another image, or a bundle that somebody has imported, may have brought some of it. */
    const findArrived = (): void => {
      for (const chunk of lacking.keys()) if (store.has(chunk)) arrived(chunk)
    }
    /** Where all places are taken and nothing comes, those may have what is missing who are not connected: somebody who is of no use makes way. */
    const makeWay = (now: Millis): void => {
      const idle = [...channels.keys()].find(peer => swarm.asked(peer).chunks === 0)
      if (idle === undefined) return
      alone.madeWay(idle, now)
      lose(idle)
    }
    const look = (): void => {
      const { done, total } = swarm.progress()
      const standing = {
        providers: init.providers(digest).filter(peer => peer !== network.self && !banned.has(peer)),
        takers: takers().filter(peer => !banned.has(peer)),
        open: channels,
        connecting,
        missing: total - done,
        idle: found.idle,
        paced: !init.pacer.free,
      }
      for (const peer of partners(init.now(), standing)) void connect(peer)
    }
    const connect = async (peer: NodeId): Promise<void> => {
      const patience = alone.patienceWith(peer)
      const limit = timeLimit(patience, either)
      connecting.add(peer)
      try {
        const channel = await network.openChannel(peer, SERVICE.chunks, { signal: limit })
        alone.reached(peer)
        if (over.signal.aborted) return channel.close()
        channels.set(peer, channel)
        void read(peer, channel)
        connecting.delete(peer)
        look()
      } catch (error) {
        if (limit.aborted && !either.aborted) alone.late(peer, init.now())
        else alone.wasOfNoUse(peer, init.now())
        log.debug({ peer, reason: (error as Error).message }, 'a provider cannot be reached')
      } finally {
        connecting.delete(peer)
      }
    }

    if (signal.aborted) return cancelled()
    signal.addEventListener('abort', cancelled, { once: true })
    inputs.push({ type: 'wake' })
    step()
    if (over.signal.aborted) return
    look()
    firstLooks = Array.from({ length: FIRST_LOOKS }, (_, at) => setTimeout(look, (at + 1) * PICK_EVERY + 1))
    lookTimer = setInterval(() => {
      const { done } = swarm.progress()
      found = { done, idle: done > found.done ? 0 : found.idle + 1 }
      if (found.idle % ELSEWHERE === 1) findArrived()
      const isStuck = [...channels.keys()].every(peer => swarm.asked(peer).chunks === 0)
      if (channels.size >= MAX_PEERS && found.idle > USELESS && isStuck) makeWay(init.now())
      // What it refused once it may have again, and nothing would say so: a new channel begins with all that it has.
      else if (isStuck && found.idle % AFRESH === AFRESH - 1)
        for (const oldest of [...channels.keys()].slice(0, 1)) lose(oldest)
      look()
    }, LOOK_EVERY)
  })
}
