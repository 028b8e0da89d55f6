import type { Digest, Millis, NodeId, Random } from '../../../protocol/index.ts'
import type { Swarm, SwarmInput } from '../../../rollout/index.ts'
import { timeLimit } from '../../base/time-limit.ts'
import type { Channel, Network } from '../../network/index.ts'
import { createPeerBackoff, isSlowFailure } from './peer-backoff.ts'
import { createPeerSelector, MAX_PEERS, PICK_INTERVAL_MS } from './peer-selection.ts'
import { createResponsivePeers } from './responsive-peers.ts'
import type { PeerSource, SourcesInit } from './source.ts'
import { SERVICE } from './wire.ts'

/** Interval of the poll that finds new providers and retries lost ones. */
const POLL_INTERVAL_MS = 500
/** The number of extra polls at the start of a download, to discover nodes that start downloading at the same time. */
const STARTUP_POLLS = 8
/** The number of polls without progress (one minute) after which the oldest channel is reopened. */
const REOPEN_AFTER_POLLS = 120
/** The number of polls without progress after which a peer is replaced, if MAX_PEERS are connected and all idle. */
const ROTATE_AFTER_POLLS = 12
/** The number of idle polls between checks of the store for chunks that arrived by another route. */
const RESCAN_EVERY_POLLS = 8

export interface SourcePoolInit extends Pick<SourcesInit, 'image' | 'traffic' | 'pacer' | 'log'> {
  readonly network: Network
  readonly providers: (image: Digest) => readonly NodeId[]
  /** Peers that are downloading this image from this node. */
  readonly downloaders?: () => readonly NodeId[]
  /** Whether a peer is in this node's zone. */
  readonly isNear: (peer: NodeId) => boolean
  /** Whether a peer claims to have the complete image. */
  readonly isSeed?: (peer: NodeId) => boolean
  readonly now: () => Millis
  readonly random: Random
}

/** The download that a pool serves. */
interface PoolOwner {
  readonly swarm: Pick<Swarm, 'asked' | 'progress'>
  /** Aborted when the download ends or is cancelled. */
  readonly signal: AbortSignal
  sourceOf(channel: Channel): PeerSource
  input(input: SwarmInput): void
  /** Checks the store for chunks that arrived by another route. */
  rescan(): void
}

/** Manages one download's channels: finds providers, connects to them, and replaces lost or idle channels. */
export interface SourcePool {
  readonly sources: ReadonlyMap<NodeId, PeerSource>
  start(): void
  /** The peer has sent a valid chunk. */
  delivered(peer: NodeId): void
  /** Disconnects a peer for the rest of the download. */
  ban(peer: NodeId, reason: string): void
  /** Disconnects a stalled peer, which may be tried again later. */
  drop(peer: NodeId, reason: string): void
  close(): void
}

export function createSourcePool(init: SourcePoolInit, owner: PoolOwner): SourcePool {
  const { image, network, traffic, log, downloaders = () => [], isSeed = () => false } = init
  const { digest } = image
  const { swarm, signal } = owner
  const sources = new Map<NodeId, PeerSource>()
  const connecting = new Set<NodeId>()
  const backoff = createPeerBackoff()
  const selectPeers = createPeerSelector({ ...init, backoff, isSeed })
  const responsive = createResponsivePeers(network, init.now)
  const banned = new Set<NodeId>()
  let pollTimer: NodeJS.Timeout | undefined
  let startupPolls: NodeJS.Timeout[] = []
  /** The number of bytes downloaded as of the last poll, and the number of consecutive polls without progress. */
  let found = { done: 0, idle: 0 }
  let closed = false

  const lose = (peer: NodeId): void => {
    const source = sources.get(peer)
    if (source === undefined) return
    sources.delete(peer)
    source.close()
    owner.input({ type: 'gone', peer })
  }
  const follow = async (peer: NodeId, source: PeerSource): Promise<void> => {
    sources.set(peer, source)
    if ((await source.ended) === 'unknown') backoff.unavailable(peer, init.now())
    if (sources.get(peer) !== source) return
    // Back off if the peer closed the channel with requests pending, to avoid reconnecting in a tight loop.
    if (swarm.asked(peer).chunks > 0 && !closed) backoff.stalled(peer, init.now())
    lose(peer)
  }

  /** Disconnects an idle peer to make room for another provider, which may have the missing chunks. */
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
    // A stuck download that hears from none of its peers skips the backoff for a provider that it does hear.
    if (found.idle <= ROTATE_AFTER_POLLS || [...sources.keys(), ...connecting].some(responsive.isActive)) return
    const heard = state.providers.filter(peer => responsive.has(peer) && !backoff.isStalled(peer, init.now()))
    const peer = heard.find(isSeed) ?? heard[0]
    if (peer !== undefined && sources.size < MAX_PEERS) void connect(peer)
  }
  const connect = async (peer: NodeId): Promise<void> => {
    const timeoutMs = backoff.connectTimeout(peer)
    const limit = timeLimit(timeoutMs, signal)
    const startedAt = init.now()
    connecting.add(peer)
    try {
      const channel = await network.openChannel(peer, SERVICE.chunks, { signal: limit })
      backoff.reached(peer)
      if (closed) return channel.close()
      void follow(peer, owner.sourceOf(channel))
      connecting.delete(peer)
      poll()
    } catch (error) {
      responsive.failed(peer)
      if ((limit.aborted || isSlowFailure(init.now() - startedAt)) && !signal.aborted) backoff.late(peer, init.now())
      else backoff.unavailable(peer, init.now())
      log.debug({ peer, reason: (error as Error).message }, 'failed to connect to image provider')
    } finally {
      connecting.delete(peer)
    }
  }

  return {
    sources,
    start() {
      poll()
      startupPolls = Array.from({ length: STARTUP_POLLS }, (_, at) => setTimeout(poll, (at + 1) * PICK_INTERVAL_MS + 1))
      pollTimer = setInterval(() => {
        const { done } = swarm.progress()
        found = { done, idle: done > found.done ? 0 : found.idle + 1 }
        if (found.idle % RESCAN_EVERY_POLLS === 1) owner.rescan()
        const isStuck = [...sources.keys()].every(peer => swarm.asked(peer).chunks === 0)
        if (sources.size >= MAX_PEERS && found.idle > ROTATE_AFTER_POLLS && isStuck) rotatePeer(init.now())
        // Reopen the oldest channel to get the peer's chunk bitmap again. A peer that refused a chunk does not announce
        // when that chunk becomes available again.
        else if (isStuck && found.idle % REOPEN_AFTER_POLLS === REOPEN_AFTER_POLLS - 1)
          for (const oldest of [...sources.keys()].slice(0, 1)) lose(oldest)
        poll()
      }, POLL_INTERVAL_MS)
    },
    delivered: backoff.delivered,
    ban(peer, reason) {
      banned.add(peer)
      traffic.at(digest, peer).banned = reason
      log.error(
        { peer, image: digest, reason },
        `peer ${peer} is banned as a download source for image ${image.manifest.name}:${image.manifest.version}: ${reason}`,
      )
      lose(peer)
    },
    drop(peer, reason) {
      log.warn({ peer, image: digest }, `stopped downloading from peer ${peer}: ${reason}`)
      backoff.stalled(peer, init.now())
      lose(peer)
    },
    close() {
      closed = true
      clearInterval(pollTimer)
      startupPolls.forEach(clearTimeout)
      for (const source of sources.values()) source.close()
    },
  }
}
