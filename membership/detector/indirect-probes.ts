import { type Millis, millis, type NodeId } from '../../protocol/index.ts'
import type { Profile } from '../profiles.ts'
import { MAX_SERIAL } from './detector.ts'

/** Limit on concurrent indirect probes, which bounds the state that neighbours can make this node hold. */
const MAX_RELAYS = 256

interface Relayed {
  readonly asker: NodeId
  readonly serial: number
  readonly subject: NodeId
  readonly until: Millis
}

/** Probes that this node makes on behalf of other nodes (SWIM's ping-req). */
export interface IndirectProbes {
  /**
   * Registers a probe of `subject` for `asker`. Returns the serial number to send in it, or undefined if too many
   * probes are in flight.
   */
  begin(now: Millis, asker: NodeId, serial: number, subject: NodeId): number | undefined
  /** Returns the requester to forward an ack to; undefined if the serial does not belong to an indirect probe. */
  answered(serial: number, from: NodeId): { asker: NodeId; serial: number } | undefined
  /** Removes and returns the probes that timed out. */
  expired(now: Millis): Relayed[]
  nextAt(): number
}

export function createIndirectProbes(profile: Profile): IndirectProbes {
  const relays = new Map<number, Relayed>()
  let last = 0
  return {
    begin(now, asker, serial, subject) {
      if (relays.size >= MAX_RELAYS) return undefined
      last = (last + 1) % MAX_SERIAL
      // Time out before the requester does: a timely nack tells the requester that its own network works (Lifeguard).
      const until = millis(now + 0.8 * profile.probeTimeout)
      relays.set(MAX_SERIAL + last, { asker, serial, subject, until })
      return MAX_SERIAL + last
    },
    answered(serial, from) {
      const relay = relays.get(serial)
      if (relay?.subject !== from) return undefined
      relays.delete(serial)
      return relay
    },
    expired(now) {
      const late: Relayed[] = []
      // Stop at the first unexpired probe, because probes are inserted in deadline order.
      for (const [serial, relay] of relays) {
        if (now < relay.until) break
        relays.delete(serial)
        late.push(relay)
      }
      return late
    },
    nextAt() {
      for (const { until } of relays.values()) return until
      return Number.POSITIVE_INFINITY
    },
  }
}
