import { decodeGossip, type MembershipInput, type VerifiedStatement } from '../../../membership/index.ts'
import { sha256 } from '../../../protocol/index.ts'
import type { Statements } from './statements.ts'
import type { Host, Process, World } from './types.ts'
import type { Weather } from './weather.ts'

/** How long a message is remembered for deduplication, in milliseconds. Matches gossipsub's seenTTL. */
const SEEN_FOR = 120_000
/** The number of 32-bit words per host in a message batch (`Convoy`), with one bit per message. */
const WORDS = 8

/** A bitset over the messages of a `Convoy`, with WORDS words per host. */
type Marks = Int32Array

/** A batch of messages that are propagated together, for CPU cache locality. */
interface Convoy {
  readonly messages: {
    readonly bytes: number
    readonly input: { readonly type: 'gossip'; readonly heard: VerifiedStatement }
  }[]
  readonly seen: Marks
  /** The message copies that are in flight, by delivery time. */
  readonly due: Map<number, Marks>
}

export interface FloodsInit {
  readonly hosts: readonly Host[]
  /** The interval at which hosts read gossip, in milliseconds. */
  readonly grain: number
  readonly weather: Weather
  readonly statements: Statements
  readonly sent: World['sent']
  readonly now: () => number
  later(at: number, run: () => void): void
  /** The network delay of a message sent now, in milliseconds. */
  delay(): number
  tell(to: Process, input: MembershipInput): void
}

/** Flood gossip: each node forwards a new message once over every link. */
export interface Floods {
  begin(from: Process, message: Uint8Array): void
  /** Clears a restarted host's cache of seen messages, and drops the messages in flight to that host. */
  forget(host: Host): void
}

/**
 * Creates the gossip simulation. Each host reads its pending messages in one batch and forwards the new ones. Packet
 * loss applies to each copy of a message independently. Simulating 10,000 hosts takes gigabytes and is bound by memory
 * latency, so copies are stored as bits and hosts are visited in memory order.
 */
export function createFloods(init: FloodsInit): Floods {
  const { hosts, grain, weather, statements, sent } = init
  const known = new Map<string, { readonly convoy: Convoy; readonly place: number }>()
  const convoys = new Set<Convoy>()
  /** A pool of zeroed bitsets. */
  const spare: Marks[] = []
  const noMarks = (): Marks => spare.pop() ?? new Int32Array(WORDS * hosts.length)
  let newest: Convoy | undefined

  const dueAt = (convoy: Convoy, earliest: number): Marks => {
    const at = grain * Math.ceil(earliest / grain)
    let due = convoy.due.get(at)
    if (due === undefined) {
      due = noMarks()
      convoy.due.set(at, due)
      init.later(at, () => arrive(convoy, at))
    }
    return due
  }
  const survivors = (copies: number, from: Host, to: Host): number => {
    if (!weather.isLossy(from, to)) return copies
    let kept = copies
    for (let left = copies; left !== 0; left &= left - 1) if (weather.dropped(from, to)) kept ^= left & -left
    return kept
  }
  /**
   * Forwards the messages whose bits are set in `bits`. `spared` is the number of neighbours to leave out of the
   * traffic count: 1 if the messages came from a neighbour, which gets no copy back, or 0 if they originate here.
   */
  const send = (from: Process, convoy: Convoy, word: number, bits: number, spared: 0 | 1): void => {
    const copies = Math.max(0, from.peers.length - spared)
    for (let left = bits; left !== 0; left &= left - 1) {
      sent.gossip += copies
      sent.gossipBytes += copies * convoy.messages[lowestBitOf(word, left)]!.bytes
    }
    for (const index of from.peers) {
      // Skip messages that the receiver has already seen, since it would discard them.
      const unseen = bits & ~convoy.seen[WORDS * index + word]!
      if (unseen === 0 || weather.isBlocked(from.host, hosts[index]!)) continue
      dueAt(convoy, init.now() + init.delay())[WORDS * index + word]! |= survivors(unseen, from.host, hosts[index]!)
    }
  }
  const arrive = (convoy: Convoy, at: number): void => {
    const due = convoy.due.get(at)!
    convoy.due.delete(at)
    for (let cell = 0; cell < due.length; cell++) {
      if (due[cell] === 0) continue
      const bits = due[cell]! & ~convoy.seen[cell]!
      const process = bits === 0 ? undefined : hosts[Math.floor(cell / WORDS)]!.process
      if (process === undefined) continue
      // A paused process neither reads nor forwards until it resumes.
      if (at < process.pausedUntil) dueAt(convoy, process.pausedUntil)[cell]! |= bits
      else read(process, convoy, cell % WORDS, bits)
    }
    spare.push(due.fill(0))
  }
  const read = (process: Process, convoy: Convoy, word: number, bits: number): void => {
    const { host, machine } = process
    let news = 0
    for (let left = bits; left !== 0; left &= left - 1) {
      const { input } = convoy.messages[lowestBitOf(word, left)]!
      if (!statements.believes(host, input.heard)) continue
      convoy.seen[WORDS * host.index + word]! |= left & -left
      if (machine.news(input.heard)) news |= left & -left
      init.tell(process, input)
    }
    if (news !== 0) send(process, convoy, word, news, 1)
  }
  const enrol = (id: string, message: Uint8Array) => {
    if (newest === undefined || newest.messages.length === 32 * WORDS)
      newest = { messages: [], seen: noMarks(), due: new Map() }
    const convoy = newest
    const heard = statements.read(...decodeGossip(message))
    const place = convoy.messages.push({ bytes: message.byteLength, input: { type: 'gossip', heard } }) - 1
    known.set(id, { convoy, place })
    convoys.add(convoy)
    sent.statements += 1
    init.later(init.now() + SEEN_FOR, () => {
      known.delete(id)
      if (place === convoy.messages.length - 1) convoys.delete(convoy)
    })
    return { convoy, place }
  }

  return {
    begin(from, message) {
      const id = sha256(message)
      const { convoy, place } = known.get(id) ?? enrol(id, message)
      const [word, bit] = [place >>> 5, 1 << (place & 31)]
      convoy.seen[WORDS * from.host.index + word]! |= bit
      send(from, convoy, word, bit, 0)
    },
    forget({ index }) {
      for (const { seen, due } of convoys)
        for (const marks of [seen, ...due.values()]) marks.fill(0, WORDS * index, WORDS * (index + 1))
    },
  }
}

/** Converts the lowest set bit of a bitset word to an index into `Convoy.messages`. */
const lowestBitOf = (word: number, bits: number): number => 32 * word + 31 - Math.clz32(bits & -bits)
