import { LIMITS, type Millis, type NodeId } from '../../protocol/index.ts'
import { MIN_WINDOW_BYTES } from './requests.ts'
import type { RequestScheduler, SwarmState } from './scheduler.ts'
import type { SwarmEffect, SwarmInit, SwarmInput, SwarmPeer } from './types.ts'

/** A peer is dropped if it sends nothing for this long while requests to it are outstanding (compare spegel#551). */
const STALL_TIMEOUT_MS = 10_000

/** Returns the function that applies one input to the state. It drops stalled peers and bans those that send bad data. */
export function createInputHandler(
  init: SwarmInit,
  state: SwarmState,
  scheduler: RequestScheduler,
  output: { readonly effects: SwarmEffect[] },
): (now: Millis, input: SwarmInput) => void {
  const { chunks, isNear = () => true, isRemote = () => false } = init
  const { peers, availability, missing, requests, picker } = state
  const { holds, complete } = availability
  const banned = new Set<NodeId>()

  const forget = (id: NodeId): void => {
    const peer = peers.get(id)
    if (peer === undefined) return
    peers.delete(id)
    availability.leave(peer)
    requests.forget(id, peer)
  }

  const arrived = (now: Millis, id: NodeId, index: number, good: boolean): void => {
    const peer = peers.get(id)
    if (index < 0 || index >= chunks.length)
      return ban(id, `the peer sent chunk ${index}, which the image does not have`)
    if (peer === undefined) {
      if (!good || !missing.has(index)) return
      scheduler.received(now, undefined, index)
      return settle(index)
    }
    if (good) scheduler.received(now, peer, index)
    requests.answered(now, id, peer, index)
    peer.heardAt = now
    if (!good) return ban(id, `chunk ${index} from the peer does not match its digest`)
    if (missing.has(index)) settle(index)
  }
  const settle = (index: number): void => {
    missing.take(index)
    requests.cancel(index)
    picker.forget(index)
  }
  const ban = (id: NodeId, reason: string): void => {
    if (banned.has(id)) return
    banned.add(id)
    forget(id)
    output.effects.push({ type: 'ban', peer: id, reason })
  }

  const relist = (peer: SwarmPeer): void => {
    peer.offers = missing.indexes.filter(index => holds(peer, index))
  }

  return (now, input) => {
    switch (input.type) {
      case 'wake':
        for (const [id, peer] of peers) {
          if (peer.asked.size === 0 || now - peer.heardAt < STALL_TIMEOUT_MS) continue
          forget(id)
          output.effects.push({
            type: 'drop',
            peer: id,
            reason: `the peer has sent nothing for ${STALL_TIMEOUT_MS / 1000} s`,
          })
        }
        return
      case 'peer': {
        if (banned.has(input.peer)) return
        forget(input.peer)
        const bitfield = availability.join(input.has, isNear(input.peer))
        peers.set(input.peer, {
          ...bitfield,
          remote: isRemote(input.peer),
          offers: complete(bitfield) ? [] : missing.indexes.filter(index => holds(bitfield, index)),
          asked: new Map(),
          askedBytes: 0,
          window: MIN_WINDOW_BYTES,
          quickest: Number.POSITIVE_INFINITY,
          rate: LIMITS.lowestRate / 1_000,
          heardAt: now,
          newsAt: now,
          broughtAt: now,
        })
        return
      }
      case 'has': {
        const peer = peers.get(input.peer)
        if (peer === undefined) return
        peer.newsAt = now
        for (const index of input.indexes) {
          if (index >= chunks.length || holds(peer, index)) continue
          availability.gained(peer, index)
          if (!missing.has(index)) continue
          peer.broughtAt = now
          peer.offers.push(index)
        }
        // Rebuild an oversized list. A peer could otherwise grow it without bound by repeatedly advertising a chunk and
        // then refusing to send it.
        if (peer.offers.length > chunks.length) relist(peer)
        return
      }
      case 'given': {
        const peer = peers.get(input.peer)
        if (peer === undefined) return
        for (const index of input.indexes) picker.given(now, index)
        const declined = [...new Set(input.indexes)].filter(index => peer.asked.get(index)?.firstCopy === true)
        for (const index of declined) requests.withdraw(input.peer, peer, index)
        // Cancel explicitly, so that both ends free the delta hints sent with the request.
        if (declined.length > 0) output.effects.push({ type: 'cancel', peer: input.peer, indexes: declined })
        return
      }
      case 'gone':
        return forget(input.peer)
      case 'heard': {
        const peer = peers.get(input.peer)
        if (peer !== undefined) peer.heardAt = now
        return
      }
      case 'chunk':
        return arrived(now, input.peer, input.index, input.good)
      case 'refused': {
        const peer = peers.get(input.peer)
        if (peer === undefined) return
        requests.withdraw(input.peer, peer, input.index)
        const wasComplete = complete(peer)
        availability.lost(peer, input.index)
        if (wasComplete && !complete(peer)) relist(peer)
        return
      }
      default:
        return input satisfies never
    }
  }
}
