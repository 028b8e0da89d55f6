import type { Plan } from '../../../protocol/index.ts'
import { type BudgetRequest, budgetOutsideRollout, overBudget } from '../rules/budget.ts'
import { isWrittenOff } from '../rules/exclusions.ts'
import { WRITTEN_OFF } from '../rules/readmit.ts'
import { refuse } from '../rules/refusal.ts'
import { hasFailed, isForward, isOver, limitReached } from '../rules/stages.ts'
import { permitKindFor } from '../rules/turn.ts'
import { rosterIdOf } from '../state/roster-id.ts'
import { isHostPermit, type LedgerAction, type Permit, type Refusal } from '../state/value.ts'
import { advance, settled } from './stages.ts'
import type { SingleRolloutValue } from './value.ts'

/**
 * Grants a permit or refuses it. This is the only place where a request for a permit is decided. Each request is
 * checked on its own: releasing a permit never picks the next holder.
 */
export function grantPermit(
  value: SingleRolloutValue,
  action: Extract<LedgerAction, { type: 'grant' }>,
  plan: Plan | undefined,
): SingleRolloutValue | Refusal {
  const { node, seat: rosterId = node, zone, now } = action
  const held = value.permits.find(permit => permit.node === node)
  const whole = hostPermitOf(action)
  // A ledger recovery gives a placeholder `recover` permit to each host that may be out of service. This host was
  // drained, so turn its placeholder back into a `drain` permit, which makes rollouts skip the host.
  if (held?.kind === 'recover' && whole?.kind === 'drain' && action.renew === true) {
    const known: SingleRolloutValue = {
      ...value,
      permits: value.permits.map(permit => (permit === held ? { ...held, kind: 'drain' } : permit)),
      progressAt: now,
    }
    return plan === undefined ? known : advance(known, plan)
  }
  if (held !== undefined) {
    const same =
      whole === undefined
        ? !isHostPermit(held) && held.kind !== 'recover'
        : held.kind === whole.kind && held.holder === whole.holder
    return same
      ? refuse('unchanged', 'the node already holds a permit')
      : refuse(
          'turn',
          `the host holds permit ${held.token} for another operation (${held.kind}${held.holder === undefined ? '' : ` for client ${JSON.stringify(held.holder)}`}), which must finish first`,
        )
  }
  if (isWrittenOff(value, node)) return refuse('fenced', WRITTEN_OFF)
  if (whole !== undefined) return grantHost(value, action, whole, plan)
  if (plan === undefined) return refuse('phase', 'the ledger has no plan because no rollout has started')
  const request = action.failing === true ? { ...action, unavailable: [] } : action
  if (action.converge !== undefined) return grantConvergence(value, request, plan)
  const index = plan.roster.indexOf(rosterId)
  if (index < 0) return refuse('not-in-roster', `plan ${plan.generation} does not name this node in its host list`)
  const other = value.permits.find(permit => rosterIdOf(permit) === rosterId)
  if (other !== undefined)
    return refuse('turn', `waiting for this host's predecessor or replacement to release permit ${other.token}`)
  const kind = action.renew === true ? renewal(value) : permitKindFor(value, plan, index, action.failing === true)
  if (typeof kind !== 'string') return kind
  if (kind !== 'renew' && value.local)
    return refuse(
      'turn',
      `the group's ledger grants no permits for plan ${plan.generation}, which uses local coordination: each node grants its own permit`,
    )
  if (kind === 'replace' && hasFailed(value, plan)) return refuse('denied', limitReached(plan))
  if (kind === 'replace' && now > plan.notAfter)
    return refuse('expired', `plan ${plan.generation} expired on ${new Date(plan.notAfter).toISOString()}`)
  const over = overLimit(value, plan, request, kind === 'renew' ? budgetOutsideRollout(plan) : plan.maxUnavailable)
  return over ?? withPermit(value, { node, zone, kind, since: now, ...(rosterId === node ? {} : { seat: rosterId }) })
}

/** The kind and holder of a whole-host permit; undefined if the request is for a layer. */
function hostPermitOf({
  reboot,
  drain,
}: Extract<LedgerAction, { type: 'grant' }>): Pick<Permit, 'kind' | 'holder'> | undefined {
  if (reboot !== undefined) return { kind: 'reboot', holder: reboot }
  return drain === true ? { kind: 'drain' } : undefined
}

/**
 * Grants a reboot or drain permit. A reboot must wait for the rollout to end, or the downtime would look like a failure
 * of the new image. A drain need not wait: the rollout skips drained hosts (see `forward` in stages.ts).
 */
function grantHost(
  value: SingleRolloutValue,
  { node, zone, unavailable, now }: Extract<LedgerAction, { type: 'grant' }>,
  whole: Pick<Permit, 'kind' | 'holder'>,
  plan: Plan | undefined,
): SingleRolloutValue | Refusal {
  if (whole.kind === 'reboot' && !isOver(settled(value).phase))
    return refuse('phase', `generation ${value.generation} is ${value.phase}: reboots wait until the rollout ends`)
  const over = overLimit(value, plan, { node, zone, unavailable }, budgetOutsideRollout(plan))
  return over ?? withPermit(value, { node, zone, since: now, ...whole })
}

/**
 * Grants any member a permit to catch up with the group's image or to reinstall. A host that is still serving must wait
 * while this layer is being rolled out, or another layer is being rolled back. The host itself checks which image to
 * run, the plan's selector and the maintenance windows.
 */
function grantConvergence(
  value: SingleRolloutValue,
  action: Extract<LedgerAction, { type: 'grant' }>,
  plan: Plan,
): SingleRolloutValue | Refusal {
  const { node, zone, converge, failing, now } = action
  const { phase } = settled(value)
  if (phase === 'paused') return refuse('phase', `the rollout is paused: ${value.reason}`)
  const waits = converge === plan.layer ? isForward(phase) : phase === 'reversing'
  if (waits && failing !== true)
    return refuse('turn', `this host must wait for the rollout of generation ${value.generation} (${phase})`)
  const over = overLimit(value, plan, action, budgetOutsideRollout(plan))
  return over ?? withPermit(value, { node, zone, kind: 'renew', since: now })
}

const withPermit = (value: SingleRolloutValue, permit: Omit<Permit, 'token' | 'generation'>): SingleRolloutValue => ({
  ...value,
  nextToken: value.nextToken + 1,
  permits: [...value.permits, { token: value.nextToken, generation: value.generation, ...permit }],
  progressAt: permit.since,
})

/** Decides on a fleetd 0.1 request to reinstall a tainted slot, which is allowed only between rollouts. */
function renewal(value: SingleRolloutValue): 'renew' | Refusal {
  return value.phase === 'done' || value.phase === 'rolled-back'
    ? 'renew'
    : refuse('phase', `generation ${value.generation} is ${value.phase}`)
}

/** The maximum number of permits held at once, regardless of the budget. Each adds up to 150 bytes to the ledger. */
export const MAX_PERMITS = 250

const overLimit = (
  value: SingleRolloutValue,
  plan: Plan | undefined,
  request: BudgetRequest,
  budget: number,
): Refusal | undefined =>
  value.permits.length >= MAX_PERMITS
    ? refuse('budget', `cannot grant another permit: ${MAX_PERMITS} permits are held, which is the ledger's limit`)
    : overBudget(value, plan, request, budget)
