import type { Millis, NodeId } from '../protocol/index.ts'
import { encodeGossip, type Frame, type GossipKind } from './state/frames.ts'
import type { MembershipEffect } from './state/types.ts'

/** Collects the effects of one step, in order. */
export interface Output {
  /** The time of the current step. */
  readonly now: Millis
  /** When each link was last sent a frame or a heartbeat. */
  readonly sentAt: Map<NodeId, Millis>
  /** Starts a step. Returns the list that will receive its effects. */
  begin(now: Millis): MembershipEffect[]
  emit(effect: MembershipEffect): void
  send(peer: NodeId, frame: Frame): void
  heartbeat(peer: NodeId): void
  publish(kind: GossipKind, bytes: Uint8Array, nextReportOf?: NodeId): void
}

export function createOutput(start: Millis): Output {
  const sentAt = new Map<NodeId, Millis>()
  let effects: MembershipEffect[] = []
  const output: Output & { now: Millis } = {
    now: start,
    sentAt,
    begin(now) {
      output.now = now
      effects = []
      return effects
    },
    emit: effect => void effects.push(effect),
    send(peer, frame) {
      sentAt.set(peer, output.now)
      effects.push({ type: 'send', peer, frame })
    },
    heartbeat(peer) {
      sentAt.set(peer, output.now)
      effects.push({ type: 'heartbeat', peer })
    },
    publish: (kind, bytes, nextReportOf) =>
      void effects.push({ type: 'publish', message: encodeGossip(kind, bytes), ...(nextReportOf && { nextReportOf }) }),
  }
  return output
}
