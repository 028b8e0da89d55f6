import { decodeGossip, type MembershipInput, type VerifiedStatement } from '../../../membership/index.ts'
import { sha256 } from '../../../protocol/index.ts'
import type { Statements } from './statements.ts'
import type { Host, Process, World } from './types.ts'
import type { Weather } from './weather.ts'

/** gossipsub remembers for so long what it has seen (seenTTL). Milliseconds. */
const SEEN_FOR = 120_000
/** Words of 32 bits that a host has in a convoy, one bit for each message. */
const WORDS = 8

/** By host, WORDS words for each: some of a convoy's messages. */
type Marks = Int32Array

/** Messages that are carried through the fleet together: what hangs on so many stays in the processor's cache from host to host. */
interface Convoy {
  readonly messages: {
    readonly bytes: number
    readonly input: { readonly type: 'gossip'; readonly heard: VerifiedStatement }
  }[]
  readonly seen: Marks
  /** The copies that are on their way, by when they are read. */
  readonly due: Map<number, Marks>
}

export interface FloodsInit {
  readonly hosts: readonly Host[]
  /** Gossip is read at multiples of this. Milliseconds. */
  readonly grain: number
  readonly weather: Weather
  readonly statements: Statements
  readonly sent: World['sent']
  readonly now: () => number
  later(at: number, run: () => void): void
  /** How long something that is sent now is on its way. Milliseconds. */
  delay(): number
  tell(to: Process, input: MembershipInput): void
}

/** Gossip: every message goes once over every link, until it is no news where it comes. */
export interface Floods {
  begin(from: Process, message: Uint8Array): void
  /** Its daemon is started anew: it has seen nothing, and nothing is on its way to it. */
  forget(host: Host): void
}

/**
 * Each host takes all that has come for it in one go, and passes on together what was news. Each copy is lost or not by itself, and each
 * node decides by itself. A fleet of ten thousand is gigabytes, and waiting for them is what takes the time: so copies are bits, and hosts
 * are visited in the order in which they lie in memory.
 */
export function createFloods(init: FloodsInit): Floods {
  const { hosts, grain, weather, statements, sent } = init
  const known = new Map<string, { readonly convoy: Convoy; readonly place: number }>()
  const convoys = new Set<Convoy>()
  /** All zero. */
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
  /** Passes on the messages of one word. `spared`: so many neighbours are not sent them, because they came from there. */
  const send = (from: Process, convoy: Convoy, word: number, bits: number, spared: 0 | 1): void => {
    const copies = Math.max(0, from.peers.length - spared)
    for (let left = bits; left !== 0; left &= left - 1) {
      sent.gossip += copies
      sent.gossipBytes += copies * convoy.messages[placementOf(word, left)]!.bytes
    }
    for (const index of from.peers) {
      // What it has seen would be thrown away on arrival.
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
      // Who stands still reads it when he goes on, and passes nothing on before.
      if (at < process.pausedUntil) dueAt(convoy, process.pausedUntil)[cell]! |= bits
      else read(process, convoy, cell % WORDS, bits)
    }
    spare.push(due.fill(0))
  }
  const read = (process: Process, convoy: Convoy, word: number, bits: number): void => {
    const { host, machine } = process
    let news = 0
    for (let left = bits; left !== 0; left &= left - 1) {
      const { input } = convoy.messages[placementOf(word, left)]!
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

/** In its convoy, of the message that the lowest of these bits stands for. */
const placementOf = (word: number, bits: number): number => 32 * word + 31 - Math.clz32(bits & -bits)
