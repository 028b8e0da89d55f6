import { type Order, openOrder, type Statement, toFleetError } from '../../../protocol/index.ts'
import { admit, forbidden, type LedgerAction, type VoterRequest } from '../../../rollout/index.ts'
import { AUTHORITY } from './fleet.ts'
import type { Host, World } from './types.ts'
import { seesAlive } from './world.ts'

// Authorizes requests to a simulated voter with the real rollout/ledger/reducer/authorize.ts, as daemon/ledger/voter/askers.ts does.

/** Caches the signature check of each operator order, since all schedules share the same order objects. */
const opened = new WeakMap<Uint8Array, Statement<Order> | string>()
function openOnce(bytes: Uint8Array): Statement<Order> | string {
  if (!opened.has(bytes)) {
    try {
      opened.set(bytes, openOrder(AUTHORITY, bytes))
    } catch (error) {
      opened.set(bytes, toFleetError(error).message)
    }
  }
  return opened.get(bytes)!
}

export function whyForbidden(world: World, from: Host, voter: Host, action: LedgerAction): string | undefined {
  const { broken } = world
  if (broken === 'anybody-releases' && action.type === 'release') return undefined
  if (broken === 'orders-unchecked' && 'meant' in action) return undefined
  return forbidden('web', action, {
    node: from.node,
    isInGroup: true,
    // Require an operator's signature on forwarded commands. Real voters do so if the sender has never run fleetd 0.1,
    // or if the policy sets `signedOrders`.
    mayOmitSignature: false,
    openOrder: openOnce,
    isAbsent: node => broken === 'roster-ids-unchecked' || !isListedAlive(world, voter, node),
    vacatedBy: () => undefined,
  })
}

function isListedAlive(world: World, voter: Host, node: Host['node']): boolean {
  if (world.schedule.churn === undefined) return seesAlive(world, voter, node)
  return voter.member.view.directory.find(node)?.status === 'alive'
}

export function admission(world: World, from: Host, voter: Host, request: VoterRequest): ReturnType<typeof admit> {
  if (world.broken === 'members-write') return 'vote'
  return admit(voter.memory, request, {
    node: from.node,
    isKnownVoter: voter.first.voters.includes(from.node),
    mayPropose: from === world.rogue && world.schedule.rogue!.posesAsOld,
  })
}

/** Returns the action that a voter proposes on behalf of the compromised member, stamped with the voter's clock. */
export function fromRogue(world: World, voter: Host, asked: LedgerAction): LedgerAction {
  const unrecorded = world.broken === 'orders-reusable' ? { signedAt: undefined } : {}
  const action = { ...asked, ...('now' in asked ? { now: voter.clock() } : {}), ...unrecorded } as LedgerAction
  return world.steering.proposedForRogue(action)
}
