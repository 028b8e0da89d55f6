import { encode, INSTALLED_SYSTEM, isPinned, LIMITS, type Millis, type Plan } from '../../../protocol/index.ts'
import { isDenied, isWrittenOff } from '../rules/exclusions.ts'
import { refuse } from '../rules/refusal.ts'
import { isOver, phaseOf } from '../rules/stages.ts'
import { emptyBits } from '../state/bits.ts'
import type { ActionOf, AppLedger, AppState, Refusal } from '../state/value.ts'
import { fingerprintOf, operatorReason, stateOf, withState } from './app.ts'
import { budgetAfter } from './budget.ts'
import { archived, isGone, MAX_APP_HISTORY, stopsOrStarts, trimmed } from './history.ts'
import { withoutOldRuns } from './jobs.ts'
import { withoutMove } from './moves.ts'
import { advance, withoutWrittenOff } from './progress.ts'
import { unfinishedDeploys } from './stack-state.ts'
import { settled, termsOf } from './target.ts'

/**
 * How many undeployed apps stay listed in the ledger. `any` applies to all apps, and lets hosts that were offline still
 * purge an app's data. `pinned` applies to apps without failover, so that a redeploy puts their replicas back on the
 * same hosts.
 */
const KEPT_UNDEPLOYED = { any: 8, pinned: 32 }
/**
 * The maximum number of undeployed apps whose names the ledger keeps after dropping their state. The names tell a host
 * that was offline which apps to stop.
 */
export const MAX_REMOVED = 1024
/** The encoded size of all apps above which their history is trimmed, to leave room for permits and the next plan. */
export const APPS_BYTES = 128 * 1024

export function start(before: AppLedger, { plan, now }: ActionOf<'start'>): AppLedger | Refusal {
  const { id, body } = plan
  const { generation, layer, image, version, roster } = body
  if (before.apps.some(app => app.plan === id))
    return refuse('unchanged', `generation ${generation} has been started already`)
  const active = before.apps.find(app => app.layer === layer && !isOver(settled(app).phase))
  if (active !== undefined)
    return refuse(
      'conflict',
      `generation ${active.generation} of ${active.layer} is active (${active.phase}); wait for it, or abort or undo it first`,
    )
  const local = body.coordination === 'local'
  const apps = before.apps.map(app => (app.layer === layer ? archived(settled(app)) : app))
  const ledger = compacted({ ...before, apps }, layer)
  const app = stateOf(ledger, layer)
  const refusal = refusePlan(ledger, app, body, now)
  if (refusal !== undefined) return refusal
  const none = emptyBits(roster.length)
  const begun: AppState = {
    ...withoutMove(app),
    generation,
    plan: id,
    phase: phaseOf(body, 0),
    local,
    reason: operatorReason(body.reason),
    progressAt: now,
    ok: none,
    failed: none,
    writtenOff: none,
    terms: termsOf(plan),
    before: app.target,
    // All hosts stop and start at once, which must not cost the app the limit that it was deployed with.
    budget: stopsOrStarts(app, body) ? app.budget : budgetAfter(body),
    incoming: body.placement === undefined ? [] : (body.assignment ?? null),
    history: trimmed([...app.history, { generation, plan: id, layer, image, version, since: now, end: null }]),
  }
  // Advance at once: the first stage is already complete if all canary hosts were written off.
  return withState({ ...ledger, generation, plan: id }, advance(withoutWrittenOff(begun, body), body))
}

function refusePlan(ledger: AppLedger, app: AppState, plan: Plan, now: Millis): Refusal | undefined {
  const { group, generation, layer, image, version, notAfter } = plan
  if (group !== ledger.group) return refuse('conflict', `the plan is for group ${group}, not ${ledger.group}`)
  if (generation <= ledger.generation)
    return refuse(
      'stale',
      `generation ${generation} is not newer than generation ${ledger.generation}; draft the plan again`,
    )
  if (now > notAfter)
    return refuse('expired', `the plan expired on ${new Date(notAfter).toISOString()}; draft it again`)
  if (isDenied(ledger, image) && !plan.force)
    return refuse(
      'denied',
      `image ${version} (${image.slice(0, 12)}) failed in this group before; use --force to roll it out anyway`,
    )
  if ((app.target?.image ?? INSTALLED_SYSTEM) !== (plan.previous ?? INSTALLED_SYSTEM))
    return refuse('conflict', `the plan was drafted when layer ${layer} ran a different image; draft it again`)
  if (plan.roster.every(node => isWrittenOff(ledger, node)))
    return refuse('fenced', 'every node in the plan has been written off')
  if (plan.coordination === 'local' && [plan, app].some(({ placement }) => placement != null))
    return refuse('conflict', 'an app with a "placement" setting cannot use local coordination')
  return ledger.apps.length < LIMITS.apps || ledger.apps.some(other => other.layer === layer)
    ? undefined
    : refuse('conflict', `group ${group} has ${LIMITS.apps} apps, which is the limit; undeploy one, or use a new group`)
}

/** Shrinks the ledger to fit a new plan for `layer`. Histories are halved as needed, down to two entries per app. */
function compacted(before: AppLedger, layer: string): AppLedger {
  let ledger = withoutUndeployed(before, layer, KEPT_UNDEPLOYED)
  for (let length = MAX_APP_HISTORY / 2; encode(ledger.apps).byteLength > APPS_BYTES; length /= 2) {
    if (length < 2) return withoutUndeployed(ledger, layer, { any: 0, pinned: 0 })
    ledger = {
      ...ledger,
      apps: ledger.apps.map(app => ({ ...withoutOldRuns(app), history: trimmed(app.history, length) })),
    }
  }
  return ledger
}

/** Drops the oldest undeployed apps beyond the `kept` limits, and more if needed to make room for `layer`. */
function withoutUndeployed(ledger: AppLedger, layer: string, kept: typeof KEPT_UNDEPLOYED): AppLedger {
  const others = ledger.apps.filter(app => app.layer !== layer)
  // A stack deploy may be about to deploy such an app again, or may have to bring it back.
  const inDeploys = new Set(unfinishedDeploys(ledger).flatMap(({ steps }) => steps.map(({ app }) => app)))
  const gone = others
    .filter(app => isGone(app) && !inDeploys.has(app.layer) && !ledger.permits.some(permit => permit.app === app.layer))
    .sort((a, b) => b.generation - a.generation)
  const pinned = gone.filter(({ undeployedFrom: from }) => from?.assignment != null && isPinned(from.placement))
  const room = Math.max(0, LIMITS.apps - 1 - (others.length - gone.length))
  const staying = [...new Set([...pinned.slice(0, kept.pinned), ...gone.slice(0, kept.any)])].slice(0, room)
  const dropped = gone.filter(app => !staying.includes(app))
  return {
    ...ledger,
    apps: ledger.apps.filter(app => !dropped.includes(app)),
    removed: [...new Set([...ledger.removed, ...dropped.map(app => fingerprintOf(app.layer))])].slice(-MAX_REMOVED),
  }
}
