import type { Millis, Plan } from '../../../protocol/index.ts'
import { skippable } from '../rules/departures.ts'
import { deny, isDenied, isWrittenOff, withWrittenOff } from '../rules/exclusions.ts'
import { isRefusal, refuse } from '../rules/refusal.ts'
import { refuseIfStale, refuseIfUsed, withOrderUsed } from '../rules/replay.ts'
import {
  activePhase,
  cannotRollBack,
  hasFailed,
  isBehind,
  isForward,
  isOver,
  limitReached,
  phaseOf,
  rollbackImage,
  stagesOf,
} from '../rules/stages.ts'
import { missedProgressDeadline } from '../rules/stall.ts'
import { clearBit, countBits, emptyBits, hasBit, setBit } from '../state/bits.ts'
import { rosterIndex } from '../state/roster.ts'
import { rosterIdOf } from '../state/roster-id.ts'
import {
  type FormatAction,
  isHostPermit,
  type LedgerAction,
  type Permit,
  type Refusal,
  UNHEALTHY,
} from '../state/value.ts'
import { refuseIfFull } from './capacity.ts'
import { grantPermit } from './grant-permit.ts'
import { appendHistory } from './history.ts'
import { advance, nextStage, settled, storedNoRollbackText } from './stages.ts'
import type { SingleRolloutValue } from './value.ts'

/**
 * The reducer of the single-rollout format. Its behaviour must not change, because voters may run any release.
 *
 * A voter accepts only if its own result is deeply equal to the proposed value. Any `reason` text that the reducer puts
 * into a value is therefore part of the protocol: rewording it makes voters of different versions reject each other's
 * proposals. The text of a refusal is not stored and may change.
 *
 * `plan` is the plan that the value names, or the new plan for a `start` action. If `plan` is undefined, actions that
 * need a plan are refused.
 */
export function applyToSingleRollout(
  value: SingleRolloutValue,
  action: FormatAction,
  plan: Plan | undefined,
): SingleRolloutValue | Refusal {
  const result = refuseIfStale(value, action) ?? refuseIfUsed(value, action) ?? transition(value, action, plan)
  if (isRefusal(result)) return result
  return refuseIfFull(value, action, result) ?? { ...withOrderUsed(result, action), version: value.version + 1 }
}

function transition(
  value: SingleRolloutValue,
  action: FormatAction,
  plan: Plan | undefined,
): SingleRolloutValue | Refusal {
  switch (action.type) {
    case 'start':
      return start(value, action)
    case 'grant':
      return grantPermit(value, action, plan)
    case 'release':
      return release(value, action, plan)
    case 'already':
      return recordAlreadyUpdated(value, action, plan)
    case UNHEALTHY:
      return recordUnhealthy(value, action, plan)
    case 'skip':
      return skip(value, action, plan)
    case 'soaked':
      return endSoak(value, action.now, plan)
    case 'stall':
      // Recheck that the rollout is still stalled, since a partition may have delayed this proposal.
      return plan === undefined || missedProgressDeadline(value, plan, action.now) === undefined
        ? refuse('unchanged', 'the rollout is not stalled, so it was not paused automatically')
        : pause(value, action.reason, action.now)
    case 'pause':
      return pause(value, action.reason, action.now)
    case 'resume':
      return resume(value, action.reason, action.now, plan)
    case 'promote':
      return promote(value, action.reason, action.now, plan)
    case 'abort':
      return abort(value, action.reason, action.now)
    case 'undo':
      return undo(value, action.reason, action.now, plan)
    case 'write-off':
      return writeOff(value, action, plan)
    case 'reclaim':
      return isOver(value.phase) && !value.permits.some(({ node }) => node === action.node)
        ? refuse('unchanged', 'there is nothing to reclaim: the node holds no permit')
        : refuse(
            'phase',
            "this ledger's old format does not support reclaiming permits from lost hosts; a later rollout will convert it",
          )
    default:
      return refuse(
        'phase',
        `the group's ledger does not support "${action.type}" until a rollout has converted it to the per-app format`,
      )
  }
}

function start(
  before: SingleRolloutValue,
  { plan, now }: Extract<LedgerAction, { type: 'start' }>,
): SingleRolloutValue | Refusal {
  const { body } = plan
  const value = settled(before)
  if (value.plan === plan.id) return refuse('unchanged', `generation ${body.generation} has been started already`)
  if (!isOver(value.phase))
    return refuse(
      'conflict',
      `generation ${value.generation} is active (${value.phase}); wait for it, or abort or undo it first`,
    )
  if (body.group !== value.group) return refuse('conflict', `the plan is for group ${body.group}, not ${value.group}`)
  if (body.generation <= value.generation)
    return refuse(
      'stale',
      `generation ${body.generation} is not newer than generation ${value.generation}; draft the plan again`,
    )
  if (now > body.notAfter)
    return refuse('expired', `the plan expired on ${new Date(body.notAfter).toISOString()}; draft it again`)
  if (body.placement != null)
    return refuse(
      'conflict',
      'the "placement" setting cannot be used until fleetd is upgraded on every member of the group',
    )
  if (body.preDeploy === true)
    return refuse(
      'conflict',
      'the "preDeploy" setting cannot be used until fleetd is upgraded on every member of the group',
    )
  if (isDenied(value, body.image) && !body.force)
    return refuse(
      'denied',
      `image ${body.version} (${body.image.slice(0, 12)}) failed in this group before; use --force to roll it out anyway`,
    )
  const running = value.targets[body.layer] ?? null
  if (running !== body.previous)
    return refuse('conflict', `the plan was drafted when layer ${body.layer} ran a different image; draft it again`)
  // Refuse a plan that lists a node written off so long ago that its entry has moved from `fenced` to `overflow`.
  // fleetd 0.1 ignores `overflow`, so a 0.1 voter would compute a different `writtenOff` below.
  const longGone = body.roster.find(node => isWrittenOff(value, node) && !value.fenced.includes(node))
  if (longGone !== undefined) return refuse('fenced', `node ${longGone} was written off; draft the plan again`)
  const count = body.roster.length
  // Written-off nodes never get a permit again, so the rollout must not wait for them.
  const writtenOff = body.roster.reduce(
    (bits, node, index) => (value.fenced.includes(node) ? setBit(bits, index) : bits),
    emptyBits(count),
  )
  if (countBits(writtenOff) === count) return refuse('fenced', 'every node in the plan has been written off')
  const begun: SingleRolloutValue = {
    ...value,
    generation: body.generation,
    plan: plan.id,
    phase: phaseOf(body, 0),
    local: body.coordination === 'local',
    resumeTo: null,
    wave: 0,
    soakUntil: 0 as Millis,
    reason: body.reason,
    ok: emptyBits(count),
    failed: emptyBits(count),
    writtenOff,
    ...appendHistory(value, plan, now),
    progressAt: now,
  }
  // Advance at once, since the first stage is already complete if all canaries were written off.
  return advance(begun, body)
}

function release(
  value: SingleRolloutValue,
  action: Extract<LedgerAction, { type: 'release' }>,
  plan: Plan | undefined,
): SingleRolloutValue | Refusal {
  const permit = value.permits.find(held => held.node === action.node && held.token === action.token)
  if (permit === undefined) return refuse('stale', `cannot release permit ${action.token}: it is not held by this node`)
  const freed: SingleRolloutValue = {
    ...value,
    permits: value.permits.filter(held => held !== permit),
    progressAt: action.now,
  }
  // Without a plan, or for a permit from an earlier rollout, free the permit without recording a result.
  if (plan === undefined) return freed
  if (permit.generation !== value.generation || !isOfRollout(permit)) return advance(freed, plan)
  const index = plan.roster.indexOf(rosterIdOf(permit))
  switch (action.outcome) {
    case 'skipped':
      return advance(freed, plan)
    case 'ok':
      return advance(
        { ...freed, ok: permit.kind === 'replace' ? setBit(freed.ok, index) : clearBit(freed.ok, index) },
        plan,
      )
    case 'rolledback':
      return permit.kind === 'replace' ? fail(freed, plan, index, action.reason) : advance(freed, plan)
    default:
      return action.outcome satisfies never
  }
}

/** Whether a permit is for a rollout step: an update or a rollback. */
const isOfRollout = ({ kind }: Permit): boolean => kind === 'replace' || kind === 'revert'

/** Records a failed node, and starts the rollback if the failure limit is reached. */
function fail(value: SingleRolloutValue, plan: Plan, index: number, reason: string): SingleRolloutValue {
  const failed: SingleRolloutValue = { ...value, failed: setBit(value.failed, index) }
  const phase = activePhase(failed)
  if (phase !== 'canary' && phase !== 'rolling' && phase !== 'soaking') return advance(failed, plan)
  const canary = index < plan.canary
  if (!hasFailed(failed, plan)) return advance(failed, plan)
  const denial = deny(failed, plan.image)
  // Stored in the value and compared by voters: do not reword (see `applyToSingleRollout`).
  const why = `${canary ? 'the canary' : `node ${index + 1} of the roster`} failed: ${reason}`.slice(0, 512)
  if (rollbackImage(plan) === null) {
    return {
      ...failed,
      ...denial,
      phase: 'paused',
      resumeTo: phase,
      reason: `${why}; ${storedNoRollbackText(plan)}`,
    }
  }
  return advance({ ...failed, ...denial, phase: 'reversing', resumeTo: null, reason: why }, plan)
}

function recordUnhealthy(
  value: SingleRolloutValue,
  { node, seat: rosterId = node, generation, reason, now }: Extract<LedgerAction, { type: typeof UNHEALTHY }>,
  plan: Plan | undefined,
): SingleRolloutValue | Refusal {
  if (plan === undefined || !isForward(activePhase(value)))
    return refuse('phase', `generation ${value.generation} is ${value.phase}`)
  const index = plan.roster.indexOf(rosterId)
  if (index < 0) return refuse('not-in-roster', `plan ${plan.generation} does not name this node in its host list`)
  // With `coordination: local`, hosts can update without the voters, so a node may report a failure without having
  // reported `ok` first.
  if (generation !== value.generation || !(value.local || hasBit(value.ok, index)))
    return refuse('turn', 'the unhealthy node does not count as a rollout failure: this rollout has not updated it')
  if (hasBit(value.failed, index)) return refuse('unchanged', 'the ledger has already recorded this result')
  if (value.permits.some(permit => permit.node === node && isHostPermit(permit)))
    return refuse('turn', 'the unhealthy node does not count as a rollout failure: it is drained or rebooting')
  return fail({ ...value, progressAt: now }, plan, index, reason)
}

function endSoak(value: SingleRolloutValue, now: Millis, plan: Plan | undefined): SingleRolloutValue | Refusal {
  if (plan === undefined || value.phase !== 'soaking')
    return refuse('phase', `generation ${value.generation} is ${value.phase}`)
  if (now < value.soakUntil)
    return refuse('turn', `the rollout is soaking until ${new Date(value.soakUntil).toISOString()}`)
  return nextStage({ ...value, progressAt: now }, plan)
}

function recordAlreadyUpdated(
  value: SingleRolloutValue,
  { node, seat: rosterId = node, generation, image, now }: Extract<LedgerAction, { type: 'already' }>,
  plan: Plan | undefined,
): SingleRolloutValue | Refusal {
  if (plan === undefined) return refuse('phase', 'the ledger has no plan because no rollout has started')
  const index = plan.roster.indexOf(rosterId)
  if (index < 0) return refuse('not-in-roster', `plan ${plan.generation} does not name this node in its host list`)
  if (value.permits.some(permit => permit.node === node || rosterIdOf(permit) === rosterId))
    return refuse(
      'unchanged',
      'cannot mark this host as updated: it or its replacement still holds a permit; the result will be recorded when the permit is released',
    )
  const phase = activePhase(value)
  const ok = hasBit(value.ok, index)
  const behind = isBehind(value, plan, index)
  const back = phase === 'reversing' || phase === 'rolled-back'
  if (generation !== value.generation || image !== (back ? plan.previous : plan.image))
    return refuse(
      'stale',
      `cannot record this host's result: the image that it reported is not the target of generation ${value.generation}`,
    )
  if (!ok && (isForward(phase) || behind))
    return advance({ ...value, ok: setBit(value.ok, index), progressAt: now }, plan)
  if (ok && (phase === 'reversing' || behind))
    return advance({ ...value, ok: clearBit(value.ok, index), progressAt: now }, plan)
  return refuse('unchanged', 'the ledger has already recorded this result')
}

function pause(value: SingleRolloutValue, reason: string, now: Millis): SingleRolloutValue | Refusal {
  const { phase } = value
  if (phase !== 'canary' && phase !== 'rolling' && phase !== 'soaking' && phase !== 'reversing') {
    return refuse(phase === 'paused' ? 'unchanged' : 'phase', `generation ${value.generation} is ${phase}`)
  }
  return { ...value, phase: 'paused', resumeTo: phase, reason, progressAt: now }
}

function resume(
  value: SingleRolloutValue,
  reason: string,
  now: Millis,
  plan: Plan | undefined,
): SingleRolloutValue | Refusal {
  if (value.phase !== 'paused' || value.resumeTo === null)
    return refuse(
      isOver(value.phase) ? 'phase' : 'unchanged',
      `generation ${value.generation} is ${value.phase}, not paused`,
    )
  if (plan !== undefined && isForward(value.resumeTo) && hasFailed(value, plan))
    return refuse('denied', limitReached(plan))
  const resumed: SingleRolloutValue = { ...value, phase: value.resumeTo, resumeTo: null, reason, progressAt: now }
  // Try to advance now: the stage may have finished during the pause, and no later action would notice.
  return plan === undefined ? resumed : advance(resumed, plan)
}

/** Skips the rest of the current stage or soak. */
function promote(
  value: SingleRolloutValue,
  reason: string,
  now: Millis,
  plan: Plan | undefined,
): SingleRolloutValue | Refusal {
  const phase = activePhase(value)
  const waits =
    phase === 'soaking' || (isForward(phase) && plan !== undefined && value.wave < stagesOf(plan).length - 1)
  if (plan === undefined || !waits)
    return refuse(
      'phase',
      `generation ${value.generation} is ${value.phase}; only a canary, a wave or a soak can be promoted`,
    )
  if (hasFailed(value, plan)) return refuse('denied', limitReached(plan))
  const promoted = nextStage({ ...value, progressAt: now }, plan)
  return promoted.phase === 'done' || reason === '' ? promoted : { ...promoted, reason }
}

function abort(value: SingleRolloutValue, reason: string, now: Millis): SingleRolloutValue | Refusal {
  if (isOver(value.phase))
    return refuse(
      value.phase === 'aborted' ? 'unchanged' : 'phase',
      `generation ${value.generation} is ${value.phase} already`,
    )
  return { ...value, phase: 'aborted', resumeTo: null, reason, progressAt: now }
}

function undo(
  value: SingleRolloutValue,
  reason: string,
  now: Millis,
  plan: Plan | undefined,
): SingleRolloutValue | Refusal {
  if (plan === undefined || value.phase === 'idle') return refuse('phase', 'there is no rollout to undo')
  if (value.phase === 'rolled-back') return refuse('unchanged', `generation ${value.generation} is already rolled back`)
  if (value.phase === 'reversing') return refuse('unchanged', `generation ${value.generation} is already rolling back`)
  if (rollbackImage(plan) === null) return refuse('denied', `generation ${value.generation}: ${cannotRollBack(plan)}`)
  return advance({ ...value, phase: 'reversing', resumeTo: null, reason, progressAt: now }, plan)
}

function writeOff(
  value: SingleRolloutValue,
  { node, reason, now }: Extract<LedgerAction, { type: 'write-off' }>,
  plan: Plan | undefined,
): SingleRolloutValue | Refusal {
  if (isWrittenOff(value, node)) return refuse('unchanged', 'this node is already written off')
  const held = value.permits.find(permit => permit.node === node)
  const index = plan?.roster.indexOf(held === undefined ? node : rosterIdOf(held)) ?? -1
  // Whether the node was lost while it was updating to this rollout's image.
  const wasTrying = held?.kind === 'replace' && held.generation === value.generation
  const freed: SingleRolloutValue = {
    ...value,
    permits: value.permits.filter(permit => permit.node !== node),
    ...withWrittenOff(value, [node]),
    writtenOff: index < 0 ? value.writtenOff : setBit(value.writtenOff, index),
    reason,
    progressAt: now,
  }
  if (plan === undefined) return freed
  // The text is stored in the value and compared by voters: do not reword (see `applyToSingleRollout`).
  return wasTrying && index >= 0 && index < plan.canary
    ? fail(freed, plan, index, `it was written off while it was being replaced: ${reason}`)
    : advance(freed, plan)
}

function skip(
  value: SingleRolloutValue,
  { nodes, generation, now }: Extract<LedgerAction, { type: 'skip' }>,
  plan: Plan | undefined,
): SingleRolloutValue | Refusal {
  if (plan === undefined || generation !== value.generation)
    return refuse(
      'stale',
      `the request is for a different rollout: the latest generation is ${value.generation}, not ${generation}`,
    )
  const named = new Set(nodes)
  const skipped = skippable(value, plan).filter(node => named.has(node))
  if (skipped.length === 0)
    return refuse('unchanged', 'no hosts were skipped: the rollout is not waiting for them, or cannot skip them yet')
  const writtenOff = skipped.reduce((bits, node) => setBit(bits, rosterIndex(plan, node)), value.writtenOff)
  return advance({ ...value, writtenOff, progressAt: now }, plan)
}
