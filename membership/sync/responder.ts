import type { Millis, NodeId } from '../../protocol/index.ts'
import type { Coordinates } from '../coordinates/vivaldi.ts'
import type { Absence } from '../detector/absence.ts'
import type { Detector } from '../detector/detector.ts'
import type { IndirectProbes } from '../detector/indirect-probes.ts'
import type { StatusTracker } from '../detector/member-status.ts'
import type { Frame } from '../state/frames.ts'
import type { Member } from '../state/members.ts'
import { claimItems } from './anti-entropy.ts'
import type { SyncScheduler } from './scheduler.ts'

/**
 * Suspicions are also sent directly to the suspected member, in case gossip did not deliver them. This is the minimum
 * interval between such notifications.
 */
const NOTIFY_SUSPECT_MS = 1_000

/** Responds to traffic from a peer. */
export interface Responder {
  /** Answers a frame or routes it to the component that handles it. */
  frame(now: Millis, peer: NodeId, frame: Frame): void
  /**
   * Sends a suspect the suspicions against it, so that it can refute them. This is Lifeguard's buddy system, except
   * that any traffic from the suspect triggers it.
   */
  notifySuspect(now: Millis, peer: NodeId): void
}

export interface ResponderInit {
  readonly self: NodeId
  readonly tracker: StatusTracker
  readonly relays: IndirectProbes
  readonly detector: Detector
  readonly sync: SyncScheduler
  readonly coordinates: Coordinates
  readonly absence: Absence
  linked(peer: NodeId): boolean
  send(peer: NodeId, frame: Frame): void
}

/** True if this node holds a suspicion of the member's current incarnation. */
export const isSuspected = (member: Member | undefined): member is Member => member?.entry.suspected === true

export function createResponder(init: ResponderInit): Responder {
  const { self, tracker, relays, detector, sync, coordinates, absence, linked, send } = init
  /**
   * While its member list is stale, this node shares entries only for itself and its connected peers. Other entries may
   * be for members that the fleet has forgotten, and another intermittent node that received them could reintroduce
   * those members.
   */
  const isSelfOrLinked = (node: NodeId): boolean => node === self || linked(node)

  return {
    frame(now, peer, frame) {
      switch (frame.type) {
        case 'probe':
          return send(peer, { type: 'ack', serial: frame.serial, coordinate: coordinates.own })
        case 'ack': {
          const relay = relays.answered(frame.serial, peer)
          if (relay !== undefined) return send(relay.asker, { type: 'relayed', serial: relay.serial, alive: true })
          return detector.ack(now, frame.serial, peer, frame.coordinate)
        }
        case 'relay': {
          const serial = linked(frame.subject) ? relays.begin(now, peer, frame.serial, frame.subject) : undefined
          if (serial === undefined) return send(peer, { type: 'relayed', serial: frame.serial, alive: false })
          return send(frame.subject, { type: 'probe', serial })
        }
        case 'relayed':
          return detector.relayed(frame.serial, peer, frame.alive)
        case 'digest':
        case 'parts':
        case 'keys':
        case 'offer':
        case 'items':
          return sync.frame(now, peer, frame)
        case 'want':
          return sync.frame(
            now,
            peer,
            absence.isStale(now) ? { ...frame, members: frame.members.filter(isSelfOrLinked) } : frame,
          )
        default:
          return frame satisfies never
      }
    },
    notifySuspect(now, peer) {
      const member = tracker.members.get(peer)
      if (!isSuspected(member) || now - member.notifiedAt < NOTIFY_SUSPECT_MS) return
      member.notifiedAt = now
      send(peer, { type: 'items', items: claimItems(member.entry), last: false })
    },
  }
}
