import { EVENT, FleetError, type FleetEvent, type Millis, millis, type NodeId } from '../../protocol/index.ts'
import { createAntiEntropy } from './anti-entropy.ts'
import type { EventBuffer } from './buffer.ts'
import { decodeEventFrame } from './frames.ts'
import { createHistoryLearner } from './history.ts'
import { createEventLog } from './log.ts'
import { createPulls } from './pulls.ts'
import { createReceiver } from './receiver.ts'
import type { EventsEffect, EventsInput, EventsMachineInit, EventsState, EventVerdict } from './types.ts'

export interface EventsMachine {
  /** Handles one input and returns the effects to perform, in order. `now` must never decrease. */
  step(now: Millis, input: EventsInput): EventsEffect[]
  /**
   * Classifies a gossiped event. On `news`, the event counts against its author's rate limit, and the caller must
   * forward it and pass it to `step`. On `excess` (the author is over that limit or unknown), the caller must pass
   * `wake` to `step`, so that the event is fetched later.
   */
  classify(now: Millis, event: FleetEvent, peer: NodeId): EventVerdict
  readonly buffer: Omit<EventBuffer, 'add'>
  /**
   * Returns false while a new node is learning the event history. Do not fire an event during that time, because the
   * history may contain sequence numbers that this node has already used.
   */
  isSettled(): boolean
  /** The seq of the next event fired on this node. */
  nextSeq(): number
  /** The Lamport time of the newest known event. */
  ltime(): number
  state(): EventsState
}

/**
 * The state machine for user events (docs/internals/membership.md). It delivers each event once and in causal order,
 * buffers the newest, and syncs with neighbours to recover what gossip dropped.
 */
export function createEvents(init: EventsMachineInit): EventsMachine {
  const { self } = init
  let effects: EventsEffect[] = []
  let armedAt: number | undefined
  const emit = (effect: EventsEffect): void => void effects.push(effect)
  const log = createEventLog(init, emit)
  const { order, buffer, revoked } = log
  const pulls = createPulls()
  const sync = createAntiEntropy(init, log, emit)
  const history = createHistoryLearner(init, { log, sync, pulls }, emit)
  const receiver = createReceiver(init, { log, sync, pulls, history })

  const wake = (now: Millis): void => {
    // If a request for events has timed out, sync with a random neighbour.
    if (pulls.expire(now)) sync.soonWithAny(now)
    history.wake(now)
    order.giveUp(now, (node, upTo) => pulls.isAsked(now, node, upTo))
    receiver.wake(now)
    sync.wake(now)
  }
  const nextWake = (now: Millis): Millis => {
    const at = Math.min(receiver.nextAt(), sync.nextAt(), order.expiresAt(), pulls.nextAt(), history.nextAt())
    return millis(Math.max(now + 1, at))
  }

  const handle = (now: Millis, input: EventsInput): void => {
    switch (input.type) {
      case 'wake':
        armedAt = undefined
        return
      case 'founder':
        if (history.isFresh()) history.settle(now)
        return
      case 'linkUp':
        if (sync.links.has(input.peer)) return
        history.linkUp(now)
        return sync.linkUp(input.peer)
      case 'linkDown':
        sync.linkDown(input.peer)
        if (pulls.drop(input.peer)) sync.soonWithAny(now)
        return history.linkDown(now, input.peer)
      case 'frame':
        if (revoked.has(input.peer)) return
        try {
          receiver.takeFrame(now, input.peer, decodeEventFrame(input.frame))
        } catch (error) {
          if (!(error instanceof FleetError)) throw error
          emit({ type: 'misbehaved', peer: input.peer, reason: error.message })
        }
        return
      case 'gossip':
        return receiver.take(now, input.event, input.peer)
      case 'fire':
        return order.fire(
          init.sign(EVENT, {
            node: self,
            ...order.next(),
            name: input.name,
            payload: input.payload,
            coalesce: input.coalesce,
          }),
        )
      case 'revoked':
        if (input.node === self) return
        return receiver.revoke(input.node)
      default:
        return input satisfies never
    }
  }

  return {
    step(now, input) {
      effects = []
      handle(now, input)
      wake(now)
      const at = nextWake(now)
      if (at !== armedAt) {
        armedAt = at
        effects.push({ type: 'wakeAt', at })
      }
      return effects
    },
    classify: receiver.classify,
    buffer,
    isSettled: () => !history.isFresh() || sync.links.size === 0,
    nextSeq: () => order.next().seq,
    ltime: () => order.next().ltime - 1,
    state: () => ({ ...order.state(), cursor: log.cursor(), fresh: history.isFresh() }),
  }
}
