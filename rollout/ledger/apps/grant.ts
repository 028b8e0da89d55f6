import type { Plan } from '../../../protocol/index.ts'
import { overBudget } from '../rules/budget.ts'
import { isWrittenOff } from '../rules/exclusions.ts'
import { WRITTEN_OFF } from '../rules/readmit.ts'
import { isRefusal, refuse } from '../rules/refusal.ts'
import { hasFailed, isForward, isOver, limitReached } from '../rules/stages.ts'
import { permitKindFor } from '../rules/turn.ts'
import { describeWait } from '../state/reasons.ts'
import { rosterIdOf } from '../state/roster-id.ts'
import { coversHost, permitApps } from '../state/state.ts'
import type { ActionOf, AppLedger, AppState, Permit, Refusal } from '../state/value.ts'
import { stateOf } from './app.ts'
import { disrupts, overAppBudget } from './budget.ts'
import { notInRoster, unstalled } from './progress.ts'
import { awaitsPreDeploy } from './runs.ts'
import { settled } from './target.ts'

type Request = ActionOf<'grant'>
type Grant = Pick<Permit, 'kind' | 'generation' | 'holder' | 'seat' | 'app' | 'apps' | 'moreApps'>

/** The maximum number of permits that record their holder's name. The limit keeps the ledger value small. */
const MAX_NAMED_PERMITS = 64

export const isForHost = ({ drain, reboot }: Request): boolean => drain === true || reboot !== undefined

/**
 * Returns the permit for a request, or a refusal. There is no queue: releasing a permit never picks the next holder.
 * `plan` is the plan of the requested app's rollout.
 */
export function permitFor(ledger: AppLedger, request: Request, plan: Plan | undefined): Permit | Refusal {
  const { node, name, zone, app, apps, cap, now } = request
  const isWhole = isForHost(request)
  if ((isWhole ? apps : app) === undefined)
    return refuse('phase', "this host's fleetd is too old for the group's ledger; upgrade it")
  if (isWrittenOff(ledger, node)) return refuse('fenced', WRITTEN_OFF)
  const held = ledger.permits.find(
    each => each.node === node && (isWhole || coversHost(request) || coversHost(each) || each.app === app),
  )
  if (held !== undefined) return withHeld(held, request)
  // Limit each host to one permit for layers unknown to the ledger, so that made-up names cannot fill the ledger.
  const isUnlisted = (name: string | undefined): boolean => !ledger.apps.some(({ layer }) => layer === name)
  if (isUnlisted(app) && ledger.permits.some(each => each.node === node && isUnlisted(each.app)))
    return refuse(
      'turn',
      'waiting for the host to finish reinstalling another layer; layers that have no rollout in the ledger are reinstalled one at a time',
    )
  const grant = isWhole ? forHost(ledger, request, apps!) : forApp(stateOf(ledger, app!), request, plan)
  if (isRefusal(grant)) return grant
  // An `at-once` rollout ignores the other apps' budgets: the operator ordered all hosts down together, and the hosts
  // may depend on each other to start.
  const isAtOnce = plan?.strategy === 'at-once' && (grant.kind === 'replace' || grant.kind === 'revert')
  const over = isAtOnce ? undefined : overOthersBudget(ledger, request, grant)
  if (over !== undefined) return over
  if (cap !== undefined && new Set([node, ...ledger.permits.map(permit => permit.node)]).size > cap)
    return refuse(
      'budget',
      `disruption budget exhausted: the policy allows ${cap} of the group's hosts to be out of service at once`,
    )
  const isNamed = name !== undefined && ledger.permits.length < MAX_NAMED_PERMITS
  return { token: ledger.nextToken, node, ...(isNamed && { name }), zone, since: now, ...grant }
}

function withHeld(held: Permit, { app, apps, drain, reboot, renew }: Request): Permit | Refusal {
  const { token, kind, holder } = held
  // A ledger recovery leaves a drained host with a placeholder permit of kind `recover`. Turn that back into a drain
  // permit, so that rollouts skip the host again.
  if (kind === 'recover' && drain === true && renew === true)
    return { ...held, kind: 'drain', ...(apps && permitApps(apps)) }
  const isSame = reboot !== undefined ? holder === reboot : drain === true ? kind === 'drain' : held.app === app
  if (isSame) return refuse('unchanged', 'the node already holds a permit')
  const client = holder === undefined ? '' : ` for client ${JSON.stringify(holder)}`
  return refuse(
    'turn',
    `the host holds permit ${token} for another operation (${kind}${client}), which must finish first`,
  )
}

/** Refuses a permit that takes the whole host down if that would exceed the budget of any other app on the host. */
function overOthersBudget(ledger: AppLedger, request: Request, grant: Grant): Refusal | undefined {
  for (const layer of [...(grant.apps ?? []), ...(grant.moreApps ?? [])]) {
    const app = stateOf(ledger, layer)
    if (layer === grant.app || !disrupts(app, { node: request.node, ...grant })) continue
    const over = overAppBudget(app, undefined, request, app.budget.hosts)
    if (over !== undefined) return { ...over, reason: `${layer}: ${over.reason}` }
  }
  return undefined
}

/**
 * Grants or refuses a reboot or drain permit. A reboot must wait for the rollouts of the host's apps to end. A drain
 * need not, because rollouts skip drained hosts.
 */
function forHost(ledger: AppLedger, request: Request, apps: readonly string[]): Grant | Refusal {
  const { reboot } = request
  const active = ledger.apps.find(app => apps.includes(app.layer) && !isOver(settled(app).phase))
  if (reboot !== undefined && active !== undefined)
    return refuse('phase', `generation ${active.generation} is ${active.phase}: reboots wait until the rollout ends`)
  const kind = reboot === undefined ? ({ kind: 'drain' } as const) : ({ kind: 'reboot', holder: reboot } as const)
  const over = apps.length === 0 ? overBareBudget(ledger, request) : undefined
  return over ?? { ...kind, generation: ledger.generation, ...permitApps(apps) }
}

/**
 * Limits drains and reboots of a host without apps by the newest plan's unavailability budget, because the host may run
 * services outside fleetd.
 */
function overBareBudget(ledger: AppLedger, request: Request): Refusal | undefined {
  const budget = ledger.apps.find(({ generation }) => generation === ledger.generation)?.budget
  return overBudget(ledger, undefined, request, budget?.hosts ?? 1, budget?.perZone ?? null)
}

function forApp(state: AppState, request: Request, plan: Plan | undefined): Grant | Refusal {
  const app = plan === undefined ? state : unstalled(state, plan)
  const { node, seat: rosterId = node, converge, failing, apps } = request
  const kind = converge === undefined ? stepKind(app, request, plan) : convergenceKind(app, request)
  if (typeof kind !== 'string') return kind
  const counted = failing === true ? { ...request, unavailable: [] } : request
  const over = overAppBudget(app, plan, counted, kind === 'renew' ? app.budget.hosts : plan!.maxUnavailable)
  return (
    over ?? {
      kind,
      generation: app.generation,
      app: app.layer,
      ...(apps && permitApps(apps)),
      ...(kind === 'renew' || rosterId === node ? {} : { seat: rosterId }),
    }
  )
}

/**
 * Decides whether a member may now catch up with the app's image or reinstall it. The host itself checks which image to
 * run, the plan's selector and the maintenance windows.
 */
function convergenceKind(app: AppState, { failing }: Request): 'renew' | Refusal {
  const { generation, phase } = settled(app)
  if (phase === 'paused') return refuse('phase', 'the rollout is paused')
  if (app.waitsFor !== undefined) return refuse('turn', describeWait(app.waitsFor))
  return isForward(phase) && failing !== true
    ? refuse('turn', `waiting for rollout generation ${generation} to finish (phase: ${phase})`)
    : 'renew'
}

function stepKind(app: AppState, request: Request, plan: Plan | undefined): Permit['kind'] | Refusal {
  if (plan === undefined) return refuse('phase', `cannot grant an update permit: ${app.layer} has no rollout`)
  const rosterId = rosterIdOf(request)
  const index = plan.roster.indexOf(rosterId)
  if (index < 0) return notInRoster(plan)
  const other = app.permits.find(permit => rosterIdOf(permit) === rosterId)
  if (other !== undefined)
    return refuse('turn', `waiting for this host's predecessor or replacement to release permit ${other.token}`)
  if (app.local)
    return refuse(
      'turn',
      `the group's ledger grants no permits for plan ${plan.generation}, which uses local coordination: each node grants its own permit`,
    )
  const kind = permitKindFor(app, plan, index, request.failing === true)
  if (kind !== 'replace') return kind
  if (hasFailed(app, plan)) return refuse('denied', limitReached(plan))
  if (app.waitsFor !== undefined) return refuse('turn', describeWait(app.waitsFor))
  if (isForward(app.phase) && awaitsPreDeploy(app, plan))
    return refuse('turn', 'waiting for the pre-deploy command to succeed')
  return request.now > plan.notAfter
    ? refuse('expired', `plan ${plan.generation} expired on ${new Date(plan.notAfter).toISOString()}`)
    : kind
}
