// The lease of an exclusive app. Its host stops the app before the lease can expire, so two hosts never run it (D2).
import type { Placement } from '../../../protocol/index.ts'
import { isWrittenOff } from '../rules/exclusions.ts'
import { refuse } from '../rules/refusal.ts'
import type { ActionOf, AppLedger, Lease, Refusal } from '../state/value.ts'
import { stateOf, withState } from './app.ts'

/** The lease of an app whose failover is `never`. */
const DEFAULT_LEASE_MS = 60_000

export const leaseTimeOf = ({ failover }: Placement): number => failover ?? DEFAULT_LEASE_MS

export const NO_LEASE: Lease = { holder: null, count: 0, ms: 0 }

/** Every step names the `count` that it has seen, so that a delayed or repeated request has no effect. */
export function applyLease(ledger: AppLedger, action: ActionOf<'lease'>): AppLedger | Refusal {
  const { step, node, count, ms } = action
  const app = stateOf(ledger, action.app)
  const lease = app.lease ?? NO_LEASE
  const becomes = (next: Omit<Lease, 'count'>): AppLedger =>
    withState(ledger, { ...app, lease: { ...next, count: count + 1 } })
  if (lease.count !== count) return refuse('stale', `the lease of ${app.layer} has changed`)
  if (lease.holder !== node && (step !== 'take' || lease.holder !== null))
    return refuse('conflict', `the lease of ${app.layer} is not this host's`)
  if (step !== 'take') return becomes({ holder: null, ms: 0, ...(step === 'expire' && { expiredOn: node }) })
  if (isWrittenOff(ledger, node) || ![app.assignment, app.incoming].some(hosts => hosts?.includes(node)))
    return refuse('conflict', `${app.layer} is not assigned to this host`)
  return becomes({ holder: node, ms })
}
