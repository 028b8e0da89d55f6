import { type ChunkRef, type Digest, FleetError, type Millis, type NodeId } from '../../../protocol/index.ts'
import { createSwarm, type SwarmEffect, type SwarmInput } from '../../../rollout/index.ts'
import type { WakeTimer } from '../../base/wake-timer.ts'
import { ConcurrentDownloads, type RunningDownload } from './concurrent-downloads.ts'
import { createSources, type SourcesInit } from './source.ts'
import { createSourcePool, type SourcePoolInit } from './source-pool.ts'

export interface DownloadInit
  extends SourcePoolInit,
    Pick<SourcesInit, 'store' | 'throttle' | 'writeWindow' | 'partCame'> {
  /** The node's other downloads. Default: none. */
  readonly concurrent?: ConcurrentDownloads
  /** Whether this node and a peer are behind different NATs. Default: false. */
  readonly isRemote?: ((peer: NodeId) => boolean) | undefined
  /** Selects the chunks to download. Default: all. */
  readonly wanted?: (index: number) => boolean
  /** Whether the image is being read sequentially during the download, so chunks should be fetched in order. */
  readonly isFollowed?: boolean
  /** Called when a chunk is verified and on disk. `holds` tests whether a peer is known to have the chunk already. */
  stored(index: number, holds: (peer: NodeId) => boolean): void
  progressed(progress: { done: number; total: number; peers: number }): void
}

/**
 * Downloads the missing chunks of an image, with no time limit. Resolves when all are verified and on disk. Rejects
 * with `no-space`, or when cancelled.
 */
export function download(init: DownloadInit, signal: AbortSignal): Promise<void> {
  const { image, store, network, wanted = () => true, downloaders = () => [] } = init
  const { concurrent = new ConcurrentDownloads() } = init
  const { index } = image
  const have = (at: number): boolean => !wanted(at) || store.has(index[at]!.digest)
  const swarm = createSwarm({
    self: network.self,
    chunks: index,
    have,
    random: init.random,
    isNear: init.isNear,
    isRemote: init.isRemote,
    inOrder: init.isFollowed,
    isFast: () => init.pacer.free,
    // This runs for every candidate chunk, so skip the lookup unless a chunk could be requested twice: the image
    // repeats a chunk, or another download is running.
    isTaken: at => (hasRepeats || concurrent.count > 1) && concurrent.isRequested(index[at]!.digest),
  })
  const lacking = lackingChunks(index, have)
  const hasRepeats = [...lacking.values()].some(positions => positions.length > 1)
  const over = new AbortController()
  const either = AbortSignal.any([signal, over.signal])

  return new Promise((resolve, reject) => {
    const wakeTimer = createLazyTimer(init.now, () => input({ type: 'wake' }))
    let inputs: SwarmInput[] = []
    const end = (error?: FleetError): void => {
      if (over.signal.aborted) return
      over.abort()
      leave()
      wakeTimer.cancel()
      inputs = []
      signal.removeEventListener('abort', cancelled)
      pool.close()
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
          // A peer that is waiting for this node's permission to send more bytes is not stalled.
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
    const perform = (effect: SwarmEffect): void => {
      switch (effect.type) {
        case 'request':
        case 'cancel':
          sources.get(effect.peer)?.send(effect)
          sources.get(effect.peer)?.granter.consider()
          return
        case 'ban':
          return pool.ban(effect.peer, effect.reason)
        case 'drop':
          return pool.drop(effect.peer, effect.reason)
        case 'wakeAt':
          return wakeTimer.set(effect.at)
        case 'done':
          return end()
        default:
          return effect satisfies never
      }
    }

    /**
     * Marks a stored chunk as done and advertises it to peers, at every position where it occurs in the image. `but` is
     * a position that the download state machine already knows about, and so is not passed to it again.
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
      // Bypass the page cache, unless the chunks are about to be read locally or served to a peer.
      isCold: () => init.wanted === undefined && init.isFollowed !== true && downloaders().length === 0,
      input,
      delivered(peer, first, count) {
        pool.delivered(peer)
        for (let at = first; at < first + count; at++) {
          input({ type: 'chunk', peer, index: at, good: true })
          arrived(index[at]!.digest, at)
          concurrent.stored(index[at]!.digest)
        }
      },
      failed: end,
    })
    /** Picks up chunks that a build, a push or a bundle import has stored. */
    const rescan = (): void => {
      for (const chunk of lacking.keys()) if (store.has(chunk)) arrived(chunk)
    }
    const pool = createSourcePool(init, { swarm, signal: either, sourceOf, input, rescan })
    const { sources } = pool

    if (signal.aborted) return cancelled()
    signal.addEventListener('abort', cancelled, { once: true })
    inputs.push({ type: 'wake' })
    step()
    if (over.signal.aborted) return
    pool.start()
  })
}

/** The missing chunks and their positions. A chunk may occur several times in an image. */
function lackingChunks(index: readonly ChunkRef[], have: (at: number) => boolean): Map<Digest, number[]> {
  const lacking = new Map<Digest, number[]>()
  for (const [at, { digest: chunk }] of index.entries()) {
    if (have(at)) continue
    const others = lacking.get(chunk)
    if (others === undefined) lacking.set(chunk, [at])
    else others.push(at)
  }
  return lacking
}

/**
 * Creates a timer that is cheap to postpone, which nearly every swarm step does. Postponing leaves the underlying
 * timeout alone. When the timeout fires early, it is set again for the remaining time.
 */
function createLazyTimer(now: () => Millis, wake: () => void): WakeTimer {
  let timer: NodeJS.Timeout | undefined
  let firesAt: number | undefined
  let dueAt = 0
  const fire = (): void => {
    firesAt = undefined
    if (dueAt > now()) arm()
    else wake()
  }
  const arm = (): void => {
    clearTimeout(timer)
    firesAt = dueAt
    timer = setTimeout(fire, Math.max(0, dueAt - now()))
  }
  return {
    set(at) {
      dueAt = at
      if (firesAt === undefined || at < firesAt) arm()
    },
    cancel: () => clearTimeout(timer),
  }
}
