import { type Millis, millis, type NodeId } from '../../protocol/index.ts'
import { createAvailability } from './availability.ts'
import { createChunkPicker } from './chunk-picker.ts'
import { createInputHandler } from './inputs.ts'
import { createMissing } from './missing.ts'
import { createRequests } from './requests.ts'
import { createRequestScheduler } from './scheduler.ts'
import type { SwarmEffect, SwarmInit, SwarmInput, SwarmPeer } from './types.ts'

/** Interval of the check for stalled peers. */
const STALL_CHECK_MS = 1_000

export interface Swarm {
  /** Applies the inputs in order, then plans the next requests once for the whole batch. */
  step(now: Millis, ...inputs: readonly SwarmInput[]): SwarmEffect[]
  /** A peer's outstanding requests. */
  asked(peer: NodeId): { readonly bytes: number; readonly chunks: number }
  /** Whether a request for a chunk is outstanding. */
  isAsked(index: number): boolean
  /** Whether a peer has announced a chunk. */
  holds(peer: NodeId, index: number): boolean
  progress(): { readonly done: number; readonly total: number; readonly missing: number; readonly peers: number }
}

/**
 * The download state machine for one image. scheduler.ts decides how much to request from each peer, chunk-picker.ts
 * which chunks, and inputs.ts when to drop a peer.
 */
export function createSwarm(init: SwarmInit): Swarm {
  const { self, chunks, random, isTaken = () => false, inOrder = false } = init
  const output: { effects: SwarmEffect[] } = { effects: [] }
  const peers = new Map<NodeId, SwarmPeer>()
  const availability = createAvailability(chunks.length)
  const requests = createRequests(chunks, peers, output)
  const { asked } = requests
  const missing = createMissing(chunks, init.have, random)
  const picker = createChunkPicker({ self, chunks, peers, asked, isTaken, missing, availability, random, inOrder })
  const state = { peers, availability, missing, requests, picker }
  const scheduler = createRequestScheduler(init, state)
  const handle = createInputHandler(init, state, scheduler, output)
  let finished = false
  let checkedAt: Millis | null = null

  return {
    step(now, ...inputs) {
      const effects: SwarmEffect[] = []
      output.effects = effects
      let changed = false
      for (const input of inputs) {
        if (input.type === 'wake') checkedAt = now
        handle(now, input)
        changed ||= input.type !== 'heard'
      }
      if (!changed) return effects
      if (!finished && missing.indexes.length === 0) {
        finished = true
        effects.push({ type: 'done' })
      }
      if (finished) return effects
      scheduler.fill(now)
      checkedAt ??= now
      const nextCheck = Math.max(now + 1, checkedAt + STALL_CHECK_MS)
      effects.push({ type: 'wakeAt', at: millis(Math.min(nextCheck, scheduler.nextAt(now))) })
      return effects
    },
    asked(id) {
      const peer = peers.get(id)
      return { bytes: peer?.askedBytes ?? 0, chunks: peer?.asked.size ?? 0 }
    },
    isAsked: index => asked.has(index),
    holds(id, index) {
      const peer = peers.get(id)
      return peer !== undefined && availability.holds(peer, index)
    },
    progress: () => ({
      done: missing.done,
      total: missing.total,
      missing: missing.indexes.length,
      peers: peers.size,
    }),
  }
}
