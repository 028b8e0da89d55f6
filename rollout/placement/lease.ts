// Decides when a host takes, renews and gives up the lease of an exclusive app (D2). Times are in milliseconds, on a
// clock that goes on during a suspend.
import type { NodeId, Placement, Plan } from '../../protocol/index.ts'
import { NO_LEASE } from '../ledger/apps/lease.ts'
import { activePhase, isForward } from '../ledger/rules/stages.ts'
import { hasBit } from '../ledger/state/bits.ts'
import type { ActionOf, App, Lease, Permit, PlanLookup } from '../ledger/state/value.ts'

/** The lease of an app whose failover is `never`. */
const DEFAULT_LEASE_MS = 60_000
export const MIN_LEASE_MS = 10_000
/** The parts of a lease after which the host renews it, stops the app, and kills the app. */
const PART = { renew: 0.2, stop: 0.6, kill: 0.8 }
const RETRY_MS = 1_000

/** `none`: the app is not exclusive. `yield`: it is another host's to run. */
export type LeaseWish = { readonly type: 'none' | 'yield' } | { readonly type: 'hold'; readonly ms: number }

export function leaseWishOf(app: App, permits: readonly Permit[], plans: PlanLookup, node: NodeId): LeaseWish {
  const plan = isForward(activePhase(app)) ? plans(app.plan!)?.body : undefined
  const placement: Placement | null = plan?.placement === undefined ? app.placement : plan.placement
  if (placement?.exclusive !== true) return { type: 'none' }
  const next = plan && successorIn(plan, app, permits)
  const isOwner = next === undefined ? app.assignment?.includes(node) === true : next === node
  return isOwner ? { type: 'hold', ms: placement.failover ?? DEFAULT_LEASE_MS } : { type: 'yield' }
}

/** A plan's new host gets the lease only when it is about to start the app. After a move, the assignment names it. */
function successorIn(plan: Plan, app: App, permits: readonly Permit[]): NodeId | undefined {
  const next = plan.moves === undefined ? plan.assignment?.[0] : undefined
  const isItsTurn =
    app.assignment === null ||
    app.assignment.includes(next!) ||
    permits.some(({ node, app: of }) => node === next && of === app.layer) ||
    (plan.roster.includes(next!) && hasBit(app.ok, plan.roster.indexOf(next!)))
  return isItsTurn ? next : undefined
}

export type LeaseRequest = Pick<ActionOf<'lease'>, 'step' | 'count' | 'ms'>

/** Until when the app may run, and when it is killed. */
export interface LeaseLimits {
  readonly stopAt: number
  readonly killAt: number
}

export const limitsOf = (askedAt: number, ms: number): LeaseLimits => ({
  stopAt: askedAt + PART.stop * ms,
  killAt: askedAt + PART.kill * ms,
})

/** One host's side of one app's lease. */
export class LeaseHolder {
  private granted: { readonly at: number; readonly ms: number } | undefined
  /** When this count was first asked for, since an earlier request may be the one that is committed. */
  private asked: { readonly count: number; readonly at: number } | undefined
  private notBefore = Number.NEGATIVE_INFINITY

  constructor(private readonly node: NodeId) {}

  limits(): LeaseLimits | undefined {
    return this.granted && limitsOf(this.granted.at, this.granted.ms)
  }

  /** Returns what to ask the voters, if anything. `hasStopped` says that nothing of the app runs or can start. */
  next(
    now: number,
    wish: LeaseWish,
    { holder, count }: Lease = NO_LEASE,
    hasStopped = false,
  ): LeaseRequest | undefined {
    if (wish.type !== 'hold') this.granted = undefined
    if (now < this.notBefore) return undefined
    if (wish.type !== 'hold') return holder === this.node && hasStopped ? { step: 'release', count, ms: 0 } : undefined
    const isDue = this.granted === undefined || now >= this.granted.at + PART.renew * Math.min(wish.ms, this.granted.ms)
    if (!isDue || (holder !== null && holder !== this.node)) return undefined
    if (this.asked?.count !== count) this.asked = { count, at: now }
    return { step: 'take', count, ms: wish.ms }
  }

  /** Call with the answer to the last request, before `next` is called again. */
  answered(now: number, { step, ms }: LeaseRequest, outcome: 'committed' | 'refused' | 'no-quorum'): void {
    if (outcome === 'committed' && step === 'take') this.granted = { at: this.asked!.at, ms }
    this.notBefore = outcome === 'committed' ? now : now + RETRY_MS / (outcome === 'refused' ? 10 : 1)
  }
}
