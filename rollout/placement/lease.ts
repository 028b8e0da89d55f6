// Decides when a host takes, renews and gives up the lease of an exclusive app (D2). Times are in milliseconds, on a
// clock that goes on during a suspend.
import type { NodeId, Placement, Plan } from '../../protocol/index.ts'
import { leaseTimeOf, NO_LEASE } from '../ledger/apps/lease.ts'
import { activePhase, isForward } from '../ledger/rules/stages.ts'
import { hasBit } from '../ledger/state/bits.ts'
import type { ActionOf, App, Lease, Permit, PlanLookup } from '../ledger/state/value.ts'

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
  return isOwner ? { type: 'hold', ms: leaseTimeOf(placement) } : { type: 'yield' }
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

  /** `limits` are those that an earlier daemon has left. They must be in force before a request is sent. */
  constructor(
    private readonly node: NodeId,
    public limits: LeaseLimits,
  ) {}

  /** Returns what to ask the voters, if anything. `hasStopped` says that nothing of the app runs or can start. */
  next(
    now: number,
    wish: LeaseWish,
    { holder, count }: Lease = NO_LEASE,
    hasStopped = false,
  ): LeaseRequest | undefined {
    if (wish.type !== 'hold') {
      this.granted = undefined
      this.limits = { ...this.limits, stopAt: 0 }
      return holder === this.node && hasStopped && now >= this.notBefore ? { step: 'release', count, ms: 0 } : undefined
    }
    const isDue = this.granted?.ms !== wish.ms || now >= this.granted.at + PART.renew * wish.ms
    if (!isDue || now < this.notBefore || (holder !== null && holder !== this.node)) return undefined
    if (this.asked?.count !== count) this.asked = { count, at: now }
    // The request may shorten the lease, and its answer may be lost.
    const { stopAt, killAt } = limitsOf(now, wish.ms)
    this.limits = { stopAt: Math.min(stopAt, this.limits.stopAt), killAt: Math.min(killAt, this.limits.killAt) }
    return { step: 'take', count, ms: wish.ms }
  }

  /** Call with the answer to the last request, before `next` is called again. */
  answered(now: number, { step, ms }: LeaseRequest, outcome: 'committed' | 'refused' | 'no-quorum'): void {
    this.notBefore = outcome === 'committed' ? now : now + RETRY_MS / (outcome === 'refused' ? 10 : 1)
    if (outcome !== 'committed' || step !== 'take') return
    this.granted = { at: this.asked!.at, ms }
    this.limits = limitsOf(this.granted.at, ms)
  }
}
