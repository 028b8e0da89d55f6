import type { Millis, NodeId } from '../../protocol/index.ts'
import type { Coordinates } from '../coordinates/vivaldi.ts'
import type { Absence } from '../detector/absence.ts'
import type { Detector } from '../detector/detector.ts'
import type { Relays } from '../detector/indirect-probes.ts'
import type { Roster } from '../detector/roster.ts'
import type { Frame } from '../state/frames.ts'
import type { Member } from '../state/members.ts'
import { claimItems } from './anti-entropy.ts'
import type { Syncing } from './syncing.ts'

/** A member that is doubted is shown the suspicions this often at most, so that it can refute what gossip did not bring it. Milliseconds. */
const TELL_EVERY = 1_000

/** What this node says to a peer because that has said something. */
export interface Answering {
  /** Answers a frame, or gives it to the part that waits for it. */
  frame(now: Millis, peer: NodeId, frame: Frame): void
  /** Whoever is heard while others doubt it is told, so that it can refute: SWIM's buddy system, for any sign of life. */
  tellDoubted(now: Millis, peer: NodeId): void
}

export interface AnsweringInit {
  readonly self: NodeId
  readonly roster: Roster
  readonly relays: Relays
  readonly detector: Detector
  readonly syncing: Syncing
  readonly coordinates: Coordinates
  readonly absence: Absence
  linked(peer: NodeId): boolean
  send(peer: NodeId, frame: Frame): void
}

/** Whether anybody suspects it. */
export const isDoubted = (member: Member | undefined): member is Member => member?.entry.suspected === true

export function createAnswering(init: AnsweringInit): Answering {
  const { self, roster, relays, detector, syncing, coordinates, absence, linked, send } = init
  /** A stale table is shown only for these: another intermittent member would carry the rest back to the fleet. */
  const isAtHand = (node: NodeId): boolean => node === self || linked(node)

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
          return syncing.frame(now, peer, frame)
        case 'want':
          return syncing.frame(
            now,
            peer,
            absence.isStale(now) ? { ...frame, members: frame.members.filter(isAtHand) } : frame,
          )
        default:
          return frame satisfies never
      }
    },
    tellDoubted(now, peer) {
      const member = roster.members.get(peer)
      if (!isDoubted(member) || now - member.toldAt < TELL_EVERY) return
      member.toldAt = now
      send(peer, { type: 'items', items: claimItems(member.entry), last: false })
    },
  }
}
