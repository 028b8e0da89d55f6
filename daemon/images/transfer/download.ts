import { type Digest, FleetError, type Millis, millis, type NodeId, type Random } from '../../../protocol/index.ts'
import { createSwarm, type SwarmEffect, type SwarmInput } from '../../../rollout/index.ts'
import { timeLimit } from '../../base/time-limit.ts'
import type { Network } from '../../network/index.ts'
import { ConcurrentDownloads, type RunningDownload } from './concurrent-downloads.ts'
import { createPeerBackoff, isSlowFailure } from './peer-backoff.ts'
import { createPeerSelector, MAX_PEERS, PICK_INTERVAL_MS } from './peer-selection.ts'
import { createSources, type PeerSource, type SourcesInit } from './source.ts'
import { SERVICE } from './wire.ts'

/** Interval of the poll that finds new providers and retries lost ones. */
const POLL_INTERVAL_MS = 500
/** Extra polls at the start, when nodes that download at the same time are discovered one by one. */
const STARTUP_POLLS = 8
/** Idle polls (one minute) after which the oldest channel is reopened. */
const REOPEN_AFTER_POLLS = 120
/** Idle polls after which, with all peer slots taken and no request pending, one peer is swapped for another. */
const ROTATE_AFTER_POLLS = 12
/** Every this many idle polls, the store is checked for chunks that arrived by another route. */
const RESCAN_EVERY_POLLS = 8

export interface DownloadInit
  extends Pick<SourcesInit, 'image' | 'store' | 'traffic' | 'throttle' | 'pacer' | 'writeWindow' | 'log' | 'partCame'> {
  readonly network: Network
  /** The node's other downloads. Default: none. */
  readonly concurrent?: ConcurrentDownloads
  readonly providers: (image: Digest) => readonly NodeId[]
  /** Peers that are downloading this image from this node. */
  readonly downloaders?: () => readonly NodeId[]
  /** Whether a peer is in this node's zone. */
  readonly isNear: (peer: NodeId) => boolean
  /** Whether a peer claims to have the complete image. */
  readonly isSeed?: (peer: NodeId) => boolean
  readonly now: () => Millis
  readonly random: Random
  /** Selects the chunks to download. Default: all. */
  readonly wanted?: (index: number) => boolean
  /** Called when a chunk is verified and on disk. `holds` tells whether a peer is known to have it already. */
  stored(index: number, holds: (peer: NodeId) => boolean): void
  progressed(progress: { done: number; total: number; peers: number }): void
}

/**
 * Downloads the missing chunks of an image, with no time limit. Resolves when all are verified and on disk. Rejects
 * with `no-space`, or when cancelled.
 */
export function download(init: DownloadInit, signal: AbortSignal): Promise<void> {
  const {
    image,
    store,
    network,
    traffic,
    log,
    wanted = () => true,
    downloaders = () => [],
    isSeed = () => false,
    concurrent = new ConcurrentDownloads(),
  } = init
  const { digest, index } = image
  const swarm = createSwarm({
    self: network.self,
    chunks: index,
    have: at => !wanted(at) || store.has(index[at]!.digest),
    random: init.random,
    isNear: init.isNear,
    isFast: () => init.pacer.free,
    // This runs for every candidate of every pick, and usually there is nothing to look up.
    isTaken: at => (hasRepeats || concurrent.count > 1) && concurrent.isRequested(index[at]!.digest),
  })
  /** The missing chunks and their positions. A chunk may occur several times in an image. */
  const lacking = new Map<Digest, number[]>()
  for (const [at, { digest: chunk }] of index.entries()) {
    if (!wanted(at) || store.has(chunk)) continue
    const others = lacking.get(chunk)
    if (others === undefined) lacking.set(chunk, [at])
    else others.push(at)
  }
  const hasRepeats = [...lacking.values()].some(positions => positions.length > 1)
  const sources = new Map<NodeId, PeerSource>()
  const connecting = new Set<NodeId>()
  const backoff = createPeerBackoff()
  const selectPeers = createPeerSelector({ ...init, backoff, isSeed })
  const banned = new Set<NodeId>()
  const over = new AbortController()
  const either = AbortSignal.any([signal, over.signal])

  return new Promise((resolve, reject) => {
    let wakeTimer: NodeJS.Timeout | undefined
    /** When the timer fires, and when the swarm wants to be woken, which may be later. */
    let wakesAt: Millis | undefined
    let wakeDue: Millis = millis(0)
    let pollTimer: NodeJS.Timeout | undefined
    let startupPolls: NodeJS.Timeout[] = []
    /** Bytes done at the last poll, and the number of polls since then without progress. */
    let found = { done: 0, idle: 0 }
    let inputs: SwarmInput[] = []
    const end = (error?: FleetError): void => {
      if (over.signal.aborted) return
      over.abort()
      leave()
      clearTimeout(wakeTimer)
      clearInterval(pollTimer)
      startupPolls.forEach(clearTimeout)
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
          `fetching ${image.manifest.name}:${image.manifest.version} was cancelled; downloaded chunks are kept`,
        ),
      )

    /** Batches all inputs of one event loop turn into one swarm step, so that batches grow with the load. */
    const input = (next: SwarmInput): void => {
      if (over.signal.aborted) return
      if (inputs.length === 0) setImmediate(step)
      inputs.push(next)
    }
    const step = (): void => {
      if (over.signal.aborted) return
      const batch = inputs
      inputs = []
      let came = 0
      let busy = false
      const woken = batch.some(({ type }) => type === 'wake')
      for (const [peer, source] of sources) {
        const bytes = source.came()
        came += bytes
        busy ||= swarm.asked(peer).bytes > 0
        // Any bytes count as activity: on a slow link one chunk takes longer than the stall timeout.
        let heard = bytes > 0
        if (woken) {
          source.granter.consider()
          // A peer that is waiting for credit from this node is not stalled.
          heard ||= source.granter.starves()
        }
        if (heard) batch.unshift({ type: 'heard', peer })
      }
      init.pacer.heard(sources, came, busy)
      for (const effect of swarm.step(init.now(), ...batch)) perform(effect)
      let progressed = false
      const answered = new Set<NodeId>()
      for (const each of batch) {
        if (each.type === 'chunk' || each.type === 'refused') answered.add(each.peer)
        progressed ||= each.type === 'chunk' && each.good
      }
      for (const peer of answered) sources.get(peer)?.granter.consider()
      if (progressed) init.progressed(swarm.progress())
    }
    const armWakeTimer = (at: Millis): void => {
      clearTimeout(wakeTimer)
      wakesAt = at
      wakeTimer = setTimeout(
        () => {
          wakesAt = undefined
          if (wakeDue > init.now()) armWakeTimer(wakeDue)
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
          sources.get(effect.peer)?.granter.consider()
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
          log.warn(
            { peer: effect.peer, image: digest },
            `stopped downloading from peer ${effect.peer}: ${effect.reason}`,
          )
          backoff.stalled(effect.peer, init.now())
          lose(effect.peer)
          return
        case 'wakeAt':
          // Nearly every step postpones the wake-up, so let the timer fire early and re-arm it then.
          if (wakesAt === undefined || effect.at < wakesAt) armWakeTimer(effect.at)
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

    /**
     * Marks a stored chunk as done, and announces it, at each position where it occurs. The swarm already knows about
     * position `but`.
     */
    const arrived = (chunk: Digest, but?: number): void => {
      for (const at of lacking.get(chunk) ?? []) {
        if (at !== but) input({ type: 'chunk', peer: network.self, index: at, good: true })
        init.stored(at, peer => swarm.holds(peer, at))
      }
      lacking.delete(chunk)
    }
    const running: RunningDownload = { lacking, isAsked: swarm.isAsked, arrived, partCame: init.partCame }
    const leave = concurrent.add(running)
    const sourceOf = createSources({
      ...init,
      partCame: () => concurrent.partCame(running),
      signal: either,
      asked: swarm.asked,
      // A partial download is about to be read, so it should go through the page cache.
      isCold: () => init.wanted === undefined && downloaders().length === 0,
      input,
      delivered(peer, first, count) {
        backoff.delivered(peer)
        for (let at = first; at < first + count; at++) {
          input({ type: 'chunk', peer, index: at, good: true })
          arrived(index[at]!.digest, at)
          concurrent.stored(index[at]!.digest)
        }
      },
      failed: end,
    })
    const follow = async (peer: NodeId, source: PeerSource): Promise<void> => {
      sources.set(peer, source)
      if ((await source.ended) === 'unknown') backoff.unavailable(peer, init.now())
      if (sources.get(peer) !== source) return
      // The peer closed with requests pending. Back off, or it could do so in a tight loop.
      if (swarm.asked(peer).chunks > 0 && !over.signal.aborted) backoff.stalled(peer, init.now())
      lose(peer)
    }

    /** Picks up chunks that a build, a push or a bundle import has stored. */
    const findArrived = (): void => {
      for (const chunk of lacking.keys()) if (store.has(chunk)) arrived(chunk)
    }
    /** Disconnects an idle peer to free a slot, since an unconnected provider may have the missing chunks. */
    const rotatePeer = (now: Millis): void => {
      const idle = [...sources.keys()].find(peer => swarm.asked(peer).chunks === 0)
      if (idle === undefined) return
      backoff.rotatedOut(idle, now)
      lose(idle)
    }
    const poll = (): void => {
      const { done, total } = swarm.progress()
      const state = {
        providers: init.providers(digest).filter(peer => peer !== network.self && !banned.has(peer)),
        downloaders: downloaders().filter(peer => !banned.has(peer)),
        open: sources,
        connecting,
        missing: total - done,
        idle: found.idle,
        paced: !init.pacer.free,
      }
      for (const peer of selectPeers(init.now(), state)) void connect(peer)
    }
    const connect = async (peer: NodeId): Promise<void> => {
      const timeoutMs = backoff.connectTimeout(peer)
      const limit = timeLimit(timeoutMs, either)
      const startedAt = init.now()
      connecting.add(peer)
      try {
        const channel = await network.openChannel(peer, SERVICE.chunks, { signal: limit })
        backoff.reached(peer)
        if (over.signal.aborted) return channel.close()
        void follow(peer, sourceOf(channel))
        connecting.delete(peer)
        poll()
      } catch (error) {
        if ((limit.aborted || isSlowFailure(init.now() - startedAt)) && !either.aborted) backoff.late(peer, init.now())
        else backoff.unavailable(peer, init.now())
        log.debug({ peer, reason: (error as Error).message }, 'failed to connect to image provider')
      } finally {
        connecting.delete(peer)
      }
    }

    if (signal.aborted) return cancelled()
    signal.addEventListener('abort', cancelled, { once: true })
    inputs.push({ type: 'wake' })
    step()
    if (over.signal.aborted) return
    poll()
    startupPolls = Array.from({ length: STARTUP_POLLS }, (_, at) => setTimeout(poll, (at + 1) * PICK_INTERVAL_MS + 1))
    pollTimer = setInterval(() => {
      const { done } = swarm.progress()
      found = { done, idle: done > found.done ? 0 : found.idle + 1 }
      if (found.idle % RESCAN_EVERY_POLLS === 1) findArrived()
      const isStuck = [...sources.keys()].every(peer => swarm.asked(peer).chunks === 0)
      if (sources.size >= MAX_PEERS && found.idle > ROTATE_AFTER_POLLS && isStuck) rotatePeer(init.now())
      // A peer does not announce that it has regained a chunk it refused, but a new channel starts with its bitmap.
      else if (isStuck && found.idle % REOPEN_AFTER_POLLS === REOPEN_AFTER_POLLS - 1)
        for (const oldest of [...sources.keys()].slice(0, 1)) lose(oldest)
      poll()
    }, POLL_INTERVAL_MS)
  })
}
