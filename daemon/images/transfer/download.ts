import { type Digest, FleetError, type Millis, millis, type NodeId, type Random } from '../../../protocol/index.ts'
import { createSwarm, type SwarmEffect, type SwarmInput } from '../../../rollout/index.ts'
import { timeLimit } from '../../base/time-limit.ts'
import type { Network } from '../../network/index.ts'
import { createLeftAlone } from './peer-backoff.ts'
import { createPartners, MAX_PEERS, PICK_EVERY } from './peer-selection.ts'
import { createSources, type Source, type SourcesInit } from './source.ts'
import { SERVICE } from './wire.ts'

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

export interface DownloadInit
  extends Pick<SourcesInit, 'image' | 'store' | 'traffic' | 'throttle' | 'pacer' | 'storing' | 'log' | 'partCame'> {
  readonly network: Network
  readonly providers: (image: Digest) => readonly NodeId[]
  /** Who downloads this image from this node. */
  readonly takers?: () => readonly NodeId[]
  /** Whether a peer is in this node's zone. */
  readonly isNear: (peer: NodeId) => boolean
  /** Whether a peer says that it has all of this image. */
  readonly isSeed?: (peer: NodeId) => boolean
  readonly now: () => Millis
  readonly random: Random
  /** Which chunks are to be brought in; all of them where it is left out. */
  readonly wanted?: (index: number) => boolean
  /** A chunk is verified and on disk: others may have it. `holds`: whether a peer is known to have it already. */
  stored(index: number, holds: (peer: NodeId) => boolean): void
  progressed(progress: { done: number; total: number; peers: number }): void
}

/** Brings in what is missing of an image, or what is wanted of that. Resolves when all of it is verified and on disk; goes on for as long as it takes. Rejects on `no-space` and when it is cancelled. */
export function download(init: DownloadInit, signal: AbortSignal): Promise<void> {
  const { image, store, network, traffic, log, wanted = () => true, takers = () => [], isSeed = () => false } = init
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
  const sources = new Map<NodeId, Source>()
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
      for (const source of sources.values()) source.close()
      init.pacer.heard(sources, 0, false)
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
      for (const [peer, source] of sources) {
        const bytes = source.came()
        came += bytes
        busy ||= swarm.asked(peer).bytes > 0
        // A slow link takes longer for a chunk than a peer may be silent.
        let heard = bytes > 0
        if (woken) {
          source.creditor.consider()
          // Who may not send is not slow: it is this node that has no room for it now.
          heard ||= source.creditor.starves()
        }
        if (heard) news.unshift({ type: 'heard', peer })
      }
      init.pacer.heard(sources, came, busy)
      for (const effect of swarm.step(init.now(), ...news)) perform(effect)
      let progressed = false
      const answered = new Set<NodeId>()
      for (const each of news) {
        if (each.type === 'chunk' || each.type === 'refused') answered.add(each.peer)
        progressed ||= each.type === 'chunk' && each.good
      }
      for (const peer of answered) sources.get(peer)?.creditor.consider()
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
          sources.get(effect.peer)?.say(effect)
          sources.get(effect.peer)?.creditor.consider()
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
    const lose = (peer: NodeId): void => {
      const source = sources.get(peer)
      if (source === undefined) return
      sources.delete(peer)
      source.close()
      input({ type: 'gone', peer })
    }

    /** It is on this disk, wherever it came from: nobody is asked for it any more, and others may have it, at every place where it occurs. `but`: the swarm knows of that one. */
    const arrived = (chunk: Digest, but?: number): void => {
      for (const at of lacking.get(chunk) ?? []) {
        if (at !== but) input({ type: 'chunk', peer: network.self, index: at, good: true })
        init.stored(at, peer => swarm.holds(peer, at))
      }
      lacking.delete(chunk)
    }
    const sourceOf = createSources({
      ...init,
      signal: either,
      asked: swarm.asked,
      // Whoever wants some chunks alone waits to read them.
      isCold: () => init.wanted === undefined && takers().length === 0,
      input,
      delivered(peer, first, count) {
        alone.delivered(peer)
        for (let at = first; at < first + count; at++) {
          input({ type: 'chunk', peer, index: at, good: true })
          arrived(index[at]!.digest, at)
        }
      },
      failed: end,
    })
    const follow = async (peer: NodeId, source: Source): Promise<void> => {
      sources.set(peer, source)
      if ((await source.ended) === 'unknown') alone.wasOfNoUse(peer, init.now())
      if (sources.get(peer) !== source) return
      // It ended what it still owed: called again at once, it may do the same again and again.
      if (swarm.asked(peer).chunks > 0 && !over.signal.aborted) alone.gaveUp(peer, init.now())
      lose(peer)
    }

    /** Another image, or a bundle that somebody has imported, may have brought some of it. */
    const findArrived = (): void => {
      for (const chunk of lacking.keys()) if (store.has(chunk)) arrived(chunk)
    }
    /** Where all places are taken and nothing comes, those may have what is missing who are not connected: somebody who is of no use makes way. */
    const makeWay = (now: Millis): void => {
      const idle = [...sources.keys()].find(peer => swarm.asked(peer).chunks === 0)
      if (idle === undefined) return
      alone.madeWay(idle, now)
      lose(idle)
    }
    const look = (): void => {
      const { done, total } = swarm.progress()
      const standing = {
        providers: init.providers(digest).filter(peer => peer !== network.self && !banned.has(peer)),
        takers: takers().filter(peer => !banned.has(peer)),
        open: sources,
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
        void follow(peer, sourceOf(channel))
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
      const isStuck = [...sources.keys()].every(peer => swarm.asked(peer).chunks === 0)
      if (sources.size >= MAX_PEERS && found.idle > USELESS && isStuck) makeWay(init.now())
      // What it refused once it may have again, and nothing would say so: a new channel begins with all that it has.
      else if (isStuck && found.idle % AFRESH === AFRESH - 1)
        for (const oldest of [...sources.keys()].slice(0, 1)) lose(oldest)
      look()
    }, LOOK_EVERY)
  })
}
