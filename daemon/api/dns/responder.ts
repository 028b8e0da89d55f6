import type { MemberSnapshot } from '../../../membership/index.ts'
import type { Millis, Random } from '../../../protocol/index.ts'
import { yieldIfBusy } from '../../base/round-budget.ts'
import type { PrivateNames } from '../../host/private-network/index.ts'
import { indexServices } from '../../host/services/index.ts'
import { answer } from './answer.ts'
import { respond, type Transport } from './packets.ts'

/** How long the member list is cached. Listing a large fleet for every query would be too slow. */
const MEMBERS_CACHE_MS = 100

export interface ResponderInit {
  /** This node's id. */
  readonly self: string
  readonly members: () => readonly MemberSnapshot[]
  readonly names?: PrivateNames | undefined
  readonly now: () => Millis
  readonly random: Random
}

/** Returns the response to a packet, or undefined if the packet should be dropped. */
export type Responder = (packet: Uint8Array, transport: Transport) => Promise<Uint8Array | undefined>

export function createResponder({ self, members, names, now, random }: ResponderInit): Responder {
  let known: Promise<readonly MemberSnapshot[]> | undefined
  let expiresAt = Number.NEGATIVE_INFINITY
  async function refresh(): Promise<readonly MemberSnapshot[]> {
    const began = now()
    expiresAt = Number.POSITIVE_INFINITY
    try {
      const list = members()
      await indexServices(list)
      return list
    } finally {
      expiresAt = began + MEMBERS_CACHE_MS
    }
  }
  return async (packet, transport) => {
    if (known === undefined || now() >= expiresAt) known = refresh()
    const list = await known
    await yieldIfBusy()
    return respond(packet, transport, question => answer(question, list, random, self, names))
  }
}
