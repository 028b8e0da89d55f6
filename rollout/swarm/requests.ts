import type { ChunkRef, Millis, NodeId } from '../../protocol/index.ts'
import type { ChunkRun } from './chunk-picker.ts'
import type { SwarmEffect, SwarmPeer } from './types.ts'

/**
 * The largest request window per peer. It must exceed the disk write buffer, because chunks that are waiting to be
 * written still count against the window.
 */
export const MAX_WINDOW_BYTES = 16 * 1024 * 1024
/** The smallest request window, also used until a peer's rate is known. */
export const MIN_WINDOW_BYTES = 96 * 1024
/**
 * A peer's request window is the amount of data that the peer can send in one round trip plus this time. Any further
 * requests would only queue at that peer while other peers sit idle.
 */
const PIPELINE_MS = 150

/** The outstanding requests of one download, by peer and by chunk. */
export interface Requests {
  /** For each chunk, the peers that it was requested from. Chunks requested together share one immutable list. */
  readonly asked: ReadonlyMap<number, readonly NodeId[]>
  /** Requests a run of chunks and returns its size. Consecutive requests of the same kind to one peer are merged. */
  request(now: Millis, id: NodeId, peer: SwarmPeer, run: ChunkRun): number
  /** Completes a request that was served, and resizes the peer's request window to match the measured transfer rate. */
  answered(now: Millis, id: NodeId, peer: SwarmPeer, index: number): void
  /** Withdraws a request that this peer will not serve. */
  withdraw(id: NodeId, peer: SwarmPeer, index: number): void
  /** Cancels every request for a chunk. */
  cancel(index: number): void
  /** Drops the requests to a peer that is gone. */
  forget(id: NodeId, peer: SwarmPeer): void
}

/** Creates the request tracker, which appends effects to `output.effects`, the current step's effect list. */
export function createRequests(
  chunks: readonly ChunkRef[],
  peers: ReadonlyMap<NodeId, SwarmPeer>,
  output: { readonly effects: SwarmEffect[] },
): Requests {
  const asked = new Map<number, readonly NodeId[]>()
  const unask = (index: number, id: NodeId): void => {
    const of = asked.get(index)
    if (of === undefined || !of.includes(id)) return
    if (of.length === 1) asked.delete(index)
    else
      asked.set(
        index,
        of.filter(other => other !== id),
      )
  }

  return {
    asked,
    request(now, id, peer, { indexes, firstCopy }) {
      if (peer.asked.size === 0) peer.heardAt = now
      const bytes = indexes.reduce((sum, index) => sum + chunks[index]!.length, 0)
      peer.askedBytes += bytes
      // Chunks that are requested together arrive together, so they all record the same number of outstanding bytes.
      const asking = { at: now, queue: peer.askedBytes, firstCopy }
      const alone = [id]
      for (const index of indexes) {
        peer.asked.set(index, asking)
        asked.set(index, asked.get(index)?.concat(id) ?? alone)
      }
      const { effects } = output
      const last = effects.at(-1)
      if (last?.type === 'request' && last.peer === id && last.firstCopy === firstCopy)
        effects[effects.length - 1] = { ...last, indexes: last.indexes.concat(indexes) }
      else effects.push({ type: 'request', peer: id, indexes, firstCopy })
      return bytes
    },
    answered(now, id, peer, index) {
      unask(index, id)
      const asked = peer.asked.get(index)
      if (asked === undefined) return
      peer.asked.delete(index)
      peer.askedBytes -= chunks[index]!.length
      const took = Math.max(1, now - asked.at)
      peer.quickest = Math.min(peer.quickest, took)
      // Little's law: the peer's rate is the bytes outstanding just after this request, divided by the time to answer
      // it.
      peer.rate = asked.queue / took
      const room = peer.rate * (peer.quickest + PIPELINE_MS)
      const window = peer.window + (room - peer.window) / 4
      peer.window = Math.min(MAX_WINDOW_BYTES, Math.max(MIN_WINDOW_BYTES, window))
    },
    withdraw(id, peer, index) {
      if (peer.asked.delete(index)) peer.askedBytes -= chunks[index]!.length
      unask(index, id)
    },
    cancel(index) {
      for (const other of asked.get(index) ?? []) {
        const peer = peers.get(other)
        if (peer?.asked.delete(index) === true) {
          peer.askedBytes -= chunks[index]!.length
          output.effects.push({ type: 'cancel', peer: other, indexes: [index] })
        }
      }
      asked.delete(index)
    },
    forget(id, peer) {
      for (const index of peer.asked.keys()) unask(index, id)
    },
  }
}
