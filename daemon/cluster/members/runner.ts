import { setMaxListeners } from 'node:events'
import type { Logger } from 'pino'
import {
  decodeFrame,
  encodeFrame,
  type Membership,
  type MembershipEffect,
  type MembershipInput,
} from '../../../membership/index.ts'
import { type Millis, toFleetError } from '../../../protocol/index.ts'
import { whenNotBusy } from '../../base/round-budget.ts'
import { DialError, type Network, type NetworkEvents } from '../../network/index.ts'
import { createFrameQueue } from './frame-queue.ts'
import { watchLoopDelay } from './loop-delay.ts'

/** Added to each delay, because a timer that fires a millisecond early would cause an extra wake-up. */
const TIMER_SLACK_MS = 1

/** The effects that concern neither links nor the timer. */
type LocalEffect = Extract<MembershipEffect, { type: 'publish' | 'peers' | 'duplicateIdentity' | 'event' | 'document' }>

export interface RunnerInit {
  readonly network: Network
  /** The steady clock with sub-millisecond precision, for round-trip times. */
  readonly exactNow: () => Millis
  readonly log: Logger
}

export interface Runner {
  input(input: MembershipInput): void
  /** Handlers for network events. */
  readonly events: Pick<NetworkEvents, 'linkUp' | 'linkDown' | 'frame' | 'heard' | 'discovered'>
  /** Aborted by `stop`. */
  readonly signal: AbortSignal
  stop(): void
}

/** Drives the membership state machine, and connects it to its timer and the network. */
export function runOnNetwork(machine: Membership, init: RunnerInit, onLocal: (effect: LocalEffect) => void): Runner {
  const { network, exactNow, log } = init
  const stopping = new AbortController()
  setMaxListeners(0, stopping.signal) // one listener per dial in flight
  const loop = watchLoopDelay()
  let timer: NodeJS.Timeout | undefined
  let dueAt = exactNow()
  let steps = 0
  /** The number of the state machine step that last set the timer. */
  let wokenBy = 0
  const input = (next: MembershipInput): void => {
    if (stopping.signal.aborted) return
    steps += 1
    const step = steps
    for (const effect of machine.step(exactNow(), next)) perform(effect, step)
  }

  const wakeIn = (delayMs: number): void => {
    // Measure lateness with `performance.now`, because `exactNow` jumps forward after a suspend or a clock change.
    const expectedAt = performance.now() + delayMs
    timer = setTimeout(() => {
      timer = undefined
      whenNotBusy(() => input({ type: 'wake', late: loop.worst(performance.now() - expectedAt) }))
    }, delayMs)
  }

  const frames = createFrameQueue({
    decode(peer, bytes) {
      try {
        return decodeFrame(bytes)
      } catch (error) {
        log.warn({ peer }, `disconnecting peer ${peer} after an invalid frame: ${toFleetError(error).message}`)
        return void network.disconnect(peer)
      }
    },
    deliver: (peer, frame) => input({ type: 'frame', peer, frame }),
    onError: error => log.error({ err: error }, 'failed to handle a membership gossip message from a peer'),
  })

  const perform = (effect: MembershipEffect, step: number): void => {
    switch (effect.type) {
      case 'wakeAt':
        // Ignore this wake time if a nested step, triggered by an earlier effect, has already set a newer one.
        if (step < wokenBy) return
        wokenBy = step
        if (timer !== undefined && effect.at === dueAt) return
        clearTimeout(timer)
        dueAt = effect.at
        wakeIn(Math.max(0, Math.ceil(effect.at - exactNow())) + TIMER_SLACK_MS)
        return
      case 'send':
        network.send(effect.peer, encodeFrame(effect.frame))
        return
      case 'heartbeat':
        network.heartbeat(effect.peer)
        return
      case 'connect':
        network.connect(effect.peer, effect.addresses, stopping.signal).then(
          peer => input({ type: 'linkUp', peer }),
          error => {
            if (stopping.signal.aborted) return
            const failure = error instanceof DialError ? error.failure : 'unreachable'
            log.debug(
              { peer: effect.peer, addresses: effect.addresses, failure },
              `failed to connect to peer: ${(error as Error).message}`,
            )
            input({
              type: 'dialFailed',
              peer: effect.peer,
              addresses: effect.addresses,
              refused: failure === 'refused',
            })
          },
        )
        return
      case 'tcpProbe':
        network
          .tcpProbe(effect.addresses, effect.timeout)
          .then(answer => input({ type: 'tcpProbed', peer: effect.peer, answer }))
        return
      case 'release':
        network.release(effect.peer)
        return
      case 'disconnect':
        network.disconnect(effect.peer)
        return
      default:
        onLocal(effect)
    }
  }

  return {
    input,
    signal: stopping.signal,
    stop() {
      stopping.abort()
      clearTimeout(timer)
      loop.stop()
    },
    events: {
      linkUp: peer => input({ type: 'linkUp', peer }),
      linkDown(peer) {
        frames.drop(peer)
        input({ type: 'linkDown', peer })
      },
      frame: frames.frame,
      heard: peer => input({ type: 'heard', peer }),
      discovered: (peer, addresses) => input({ type: 'join', addresses, peer }),
    },
  }
}
