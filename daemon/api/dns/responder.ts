import type { MemberSnapshot } from '../../../membership/index.ts'
import type { Millis, Random } from '../../../protocol/index.ts'
import { answer } from './answer.ts'
import { respond, type Transport } from './packets.ts'

/** How long the member list is cached. Listing a large fleet for every query would be too slow. */
const MEMBERS_CACHE_MS = 100

export interface ResponderInit {
  /** This node's id. */
  readonly self: string
  readonly members: () => readonly MemberSnapshot[]
  readonly now: () => Millis
  readonly random: Random
}

/** Returns the response to a packet, or undefined if it deserves none. */
export type Responder = (packet: Uint8Array, transport: Transport) => Uint8Array | undefined

export function createResponder({ self, members, now, random }: ResponderInit): Responder {
  let known: { readonly at: Millis; readonly members: readonly MemberSnapshot[] } | undefined
  const recent = (): readonly MemberSnapshot[] => {
    if (known === undefined || now() - known.at >= MEMBERS_CACHE_MS) known = { at: now(), members: members() }
    return known.members
  }
  return (packet, transport) => respond(packet, transport, question => answer(question, recent(), random, self))
}
