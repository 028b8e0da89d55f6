import { decodeGossip, type Heard, type MembershipInput } from '../../../membership/index.ts'
import { sha256 } from '../../../protocol/index.ts'
import { HostSet } from './host-set.ts'
import type { Statements } from './statements.ts'
import type { Host, Process, Way, World } from './types.ts'
import type { Weather } from './weather.ts'

/** gossipsub remembers for so long what it has seen (seenTTL). Milliseconds. */
const SEEN_FOR = 120_000
/** Messages that are carried through the fleet together: what hangs on so many stays in the processor's cache from host to host. */
const CONVOY = 128

/** The copies of a convoy's messages that are on their way: by when they are read, and by whom. */
type Convoy = Map<number, Map<Process, Parcel[]>>

/** One message on its way through the fleet. */
interface Flood {
  readonly bytes: number
  readonly input: { readonly type: 'gossip'; readonly heard: Heard }
  readonly seen: HostSet
  readonly convoy: Convoy
}

/** What one node passed on to another in one moment, all of one convoy. */
interface Parcel {
  readonly way: Way
  readonly floods: readonly Flood[]
}

export interface FloodsInit {
  readonly hosts: number
  /** Gossip is read at multiples of this. Milliseconds. */
  readonly grain: number
  readonly weather: Weather
  readonly statements: Statements
  readonly sent: World['sent']
  readonly now: () => number
  later(at: number, run: () => void): void
  /** When what is sent now gets to the other end. */
  arrival(way: Way): number
  tell(to: Process, input: MembershipInput): void
}

/** Gossip: every message goes once over every link, until it is no news where it comes. */
export interface Floods {
  begin(from: Process, message: Uint8Array): void
  /** Its daemon is started anew and has seen nothing. */
  forget(host: Host): void
}

/**
 * Each host takes all that has come for it in one go, and passes on together what was news: what its machine holds is then read
 * from memory once and not for each message. Each copy is lost or not by itself, and each node decides by itself.
 */
export function createFloods(init: FloodsInit): Floods {
  const { grain, weather, statements, sent } = init
  const known = new Map<string, Flood>()
  let newest: Convoy = new Map()

  /** `spared`: to so many neighbours each of them is not sent, because it came from there. */
  const send = (from: Process, floods: readonly Flood[], spared: 0 | 1): void => {
    const copies = Math.max(0, from.links.size - spared)
    sent.gossip += copies * floods.length
    for (const { bytes } of floods) sent.gossipBytes += copies * bytes
    for (const way of from.links.values()) {
      const { host } = way.to
      // What it has seen would be thrown away on arrival.
      if (floods.every(({ seen }) => seen.has(host)) || weather.isBlocked(from.host, host)) continue
      expect({ way, floods }, init.arrival(way))
    }
  }
  const expect = (parcel: Parcel, earliest: number): void => {
    const at = grain * Math.ceil(earliest / grain)
    const { convoy } = parcel.floods[0]!
    let inboxes = convoy.get(at)
    if (inboxes === undefined) {
      inboxes = new Map()
      convoy.set(at, inboxes)
      init.later(at, () => arrive(convoy, at))
    }
    const inbox = inboxes.get(parcel.way.to)
    if (inbox === undefined) inboxes.set(parcel.way.to, [parcel])
    else inbox.push(parcel)
  }
  const arrive = (convoy: Convoy, at: number): void => {
    const inboxes = convoy.get(at)!
    convoy.delete(at)
    for (const [process, inbox] of inboxes) {
      if (process.host.process !== process) continue
      // Who stands still reads it when he goes on, and passes nothing on before.
      if (at < process.pausedUntil) for (const parcel of inbox) expect(parcel, process.pausedUntil)
      else read(process, inbox)
    }
  }
  const read = (process: Process, inbox: readonly Parcel[]): void => {
    const { host, machine } = process
    const news: Flood[] = []
    for (const { way, floods } of inbox)
      for (const flood of floods) {
        const { seen, input } = flood
        if (seen.has(host) || !way.isOpen || weather.dropped(way.from.host, host)) continue
        if (!statements.believes(host, input.heard)) continue
        seen.set(host, true)
        if (machine.news(input.heard)) news.push(flood)
        init.tell(process, input)
      }
    if (news.length > 0) send(process, news, 1)
  }

  return {
    begin(from, message) {
      const id = sha256(message)
      let flood = known.get(id)
      if (flood === undefined) {
        const heard = statements.read(...decodeGossip(message))
        flood = {
          bytes: message.byteLength,
          input: { type: 'gossip', heard },
          seen: new HostSet(init.hosts),
          convoy: newest,
        }
        known.set(id, flood)
        sent.statements += 1
        if (sent.statements % CONVOY === 0) newest = new Map()
        init.later(init.now() + SEEN_FOR, () => known.delete(id))
      }
      flood.seen.set(from.host, true)
      send(from, [flood], 0)
    },
    forget(host) {
      for (const { seen } of known.values()) seen.set(host, false)
    },
  }
}
