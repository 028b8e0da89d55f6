import { FEATURES, type Millis, type NodeId, type Plan } from '../../protocol/index.ts'
import { clearBit, countBits, emptyBits, hasBit, setBit } from './bits.ts'
import { refuseIfFull } from './capacity.ts'
import { skip } from './departures.ts'
import { deny, fence, isDenied, isFenced } from './exclusions.ts'
import { grantPermit } from './grant-permit.ts'
import { appendHistory } from './history.ts'
import { isRefusal, refuse } from './refusal.ts'
import { refuseIfUsed, withOrderUsed } from './replay.ts'
import { seatOf } from './seat.ts'
import {
  activePhase,
  advance,
  cannotRollBack,
  hasFailed,
  isBehind,
  isForward,
  isOver,
  limitReached,
  nextStage,
  phaseOf,
  rollbackImage,
  settled,
  stagesOf,
  storedNoRollbackText,
} from './stages.ts'
import { stalled } from './stall.ts'
import { isHostPermit, type LedgerAction, type LedgerValue, type Permit, type Refusal } from './value.ts'

/** The first value of a group's ledger: no plan, no permits, and the voters that the policy names. */
export function genesis(group: string, voters: readonly NodeId[]): LedgerValue {
  return {
    group,
    version: 0,
    epoch: 1,
    voters,
    successors: null,
    generation: 0,
    plan: null,
    phase: 'idle',
    local: false,
    resumeTo: null,
    wave: 0,
    soakUntil: 0 as Millis,
    reason: '',
    nextToken: 1,
    permits: [],
    ok: emptyBits(0),
    failed: emptyBits(0),
    writtenOff: emptyBits(0),
    targets: {},
    denied: [],
    fenced: [],
    history: [],
    progressAt: 0 as Millis,
  }
}

/**
 * The ledger's reducer: pure and total. A proposer runs it to compute the next value, and every voter runs it again
 * before accepting, so no voter stores an illegal transition.
 *
 * A voter accepts only if its own result is deeply equal to the proposed value. Any `reason` text that the reducer puts
 * into a value is therefore part of the protocol: rewording it makes voters of different versions reject each other's
 * proposals. The text of a refusal is not stored and may change.
 *
 * `plan` is the plan that the value names, or for `start` the new plan. Actions that need it are refused without it.
 */
export function apply(value: LedgerValue, action: LedgerAction, plan: Plan | undefined): LedgerValue | Refusal {
  if (value.successors !== null) return refuse('closed', `epoch ${value.epoch} of this ledger is closed`)
  const result =
    refuseIfNewer(value) ??
    refuseIfStale(value, action) ??
    refuseIfUsed(value, action) ??
    transition(value, action, plan)
  if (isRefusal(result)) return result
  return refuseIfFull(value, action, result) ?? { ...withOrderUsed(result, action), version: value.version + 1 }
}

/** Fields that this release does not know are carried over, unless the value says that they must be understood. */
function refuseIfNewer({ requires = [] }: LedgerValue): Refusal | undefined {
  const unknown = requires.filter(name => !(FEATURES as readonly string[]).includes(name))
  if (unknown.length === 0) return undefined
  return refuse('phase', `the ledger uses features of a newer fleetd (${unknown.join(', ')}); upgrade this daemon`)
}

/** Refuses an operator command that has already taken effect or targets another generation, such as a retry. */
function refuseIfStale({ generation, wave, phase }: LedgerValue, action: LedgerAction): Refusal | undefined {
  if (!('meant' in action) || action.meant === undefined) return undefined
  const { meant } = action
  if (meant.generation !== generation)
    return refuse(
      'stale',
      `the command is for generation ${meant.generation}, but the latest is generation ${generation}`,
    )
  if (action.type === 'promote' && (wave > meant.wave || phase === 'done'))
    return refuse('unchanged', `wave ${meant.wave + 1} of generation ${generation} has already finished`)
  return undefined
}

function transition(value: LedgerValue, action: LedgerAction, plan: Plan | undefined): LedgerValue | Refusal {
  switch (action.type) {
    case 'start':
      return start(value, action)
    case 'grant':
      return grantPermit(value, action, plan)
    case 'release':
      return release(value, action, plan)
    case 'already':
      return recordAlreadyUpdated(value, action, plan)
    case 'unwell':
      return recordUnhealthy(value, action, plan)
    case 'skip':
      return skip(value, action, plan)
    case 'soaked':
      return endSoak(value, action.now, plan)
    case 'stall':
      // Check again: a proposer that was partitioned may have seen the stall long ago.
      return plan === undefined || stalled(value, plan, action.now) === undefined
        ? refuse('unchanged', 'the rollout is not stalled')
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
    case 'reconfigure':
      return reconfigure(value, action)
    default:
      return action satisfies never
  }
}

function start(before: LedgerValue, { plan, now }: Extract<LedgerAction, { type: 'start' }>): LedgerValue | Refusal {
  const { body } = plan
  const value = settled(before)
  if (value.plan === plan.id) return refuse('unchanged', `generation ${body.generation} has been started already`)
  if (!isOver(value.phase))
    return refuse(
      'conflict',
      `generation ${value.generation} is active (${value.phase}); wait for it, or abort or undo it first`,
    )
  if (body.group !== value.group) return refuse('conflict', `the plan is for group ${body.group}`)
  if (body.generation <= value.generation)
    return refuse(
      'stale',
      `generation ${body.generation} is not newer than generation ${value.generation}; draft the plan again`,
    )
  if (now > body.notAfter)
    return refuse('expired', `the plan expired on ${new Date(body.notAfter).toISOString()}; draft it again`)
  if (isDenied(value, body.image) && !body.force)
    return refuse(
      'denied',
      `image ${body.version} (${body.image.slice(0, 12)}) failed in this group before; --force overrides`,
    )
  const running = value.targets[body.layer] ?? null
  if (running !== body.previous)
    return refuse('conflict', `the plan was drafted when layer ${body.layer} ran another image; draft it again`)
  // fleetd 0.1 does not read the overflow, so it would compute other bits below.
  const longGone = body.roster.find(node => isFenced(value, node) && !value.fenced.includes(node))
  if (longGone !== undefined) return refuse('fenced', `node ${longGone} was written off; draft the plan again`)
  const count = body.roster.length
  // Written-off nodes never get a permit again, so the rollout must not wait for them.
  const writtenOff = body.roster.reduce(
    (bits, node, index) => (value.fenced.includes(node) ? setBit(bits, index) : bits),
    emptyBits(count),
  )
  if (countBits(writtenOff) === count) return refuse('fenced', 'every node in the plan has been written off')
  const begun: LedgerValue = {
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
  // The canaries may all have been written off.
  return advance(begun, body)
}

function release(
  value: LedgerValue,
  action: Extract<LedgerAction, { type: 'release' }>,
  plan: Plan | undefined,
): LedgerValue | Refusal {
  const permit = value.permits.find(held => held.node === action.node && held.token === action.token)
  if (permit === undefined) return refuse('stale', `token ${action.token} is not held by this node`)
  const freed: LedgerValue = {
    ...value,
    permits: value.permits.filter(held => held !== permit),
    progressAt: action.now,
  }
  // A permit from an older, aborted generation does not count toward this one.
  if (plan === undefined) return freed
  if (permit.generation !== value.generation || !isOfRollout(permit)) return advance(freed, plan)
  const index = plan.roster.indexOf(seatOf(permit))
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

/** Whether a permit is for a step of its generation. */
const isOfRollout = ({ kind }: Permit): boolean => kind === 'replace' || kind === 'revert'

/** Records a failed node, and starts the rollback if the failure limit is reached. */
function fail(value: LedgerValue, plan: Plan, index: number, reason: string): LedgerValue {
  const failed: LedgerValue = { ...value, failed: setBit(value.failed, index) }
  const phase = activePhase(failed)
  if (phase !== 'canary' && phase !== 'rolling' && phase !== 'soaking') return advance(failed, plan)
  const canary = index < plan.canary
  if (!hasFailed(failed, plan)) return advance(failed, plan)
  const denial = deny(failed, plan.image)
  // Stored in the value and compared by voters: do not reword (see `apply`).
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
  value: LedgerValue,
  { node, seat = node, generation, reason, now }: Extract<LedgerAction, { type: 'unwell' }>,
  plan: Plan | undefined,
): LedgerValue | Refusal {
  if (plan === undefined || !isForward(activePhase(value)))
    return refuse('phase', `generation ${value.generation} is ${value.phase}`)
  const index = plan.roster.indexOf(seat)
  if (index < 0) return refuse('not-in-roster', `plan ${plan.generation} does not name this node`)
  // In a local rollout a node may report a failure without having reported `ok` first.
  if (generation !== value.generation || !(value.local || hasBit(value.ok, index)))
    return refuse('turn', 'the node has not been replaced in this generation')
  if (hasBit(value.failed, index)) return refuse('unchanged', 'the ledger has already recorded this')
  if (value.permits.some(permit => permit.node === node && isHostPermit(permit)))
    return refuse('turn', 'the node is drained or rebooting, so its health does not count against the image')
  return fail({ ...value, progressAt: now }, plan, index, reason)
}

function endSoak(value: LedgerValue, now: Millis, plan: Plan | undefined): LedgerValue | Refusal {
  if (plan === undefined || value.phase !== 'soaking')
    return refuse('phase', `generation ${value.generation} is ${value.phase}`)
  if (now < value.soakUntil)
    return refuse('turn', `the rollout is soaking until ${new Date(value.soakUntil).toISOString()}`)
  return nextStage({ ...value, progressAt: now }, plan)
}

function recordAlreadyUpdated(
  value: LedgerValue,
  { node, seat = node, generation, image, now }: Extract<LedgerAction, { type: 'already' }>,
  plan: Plan | undefined,
): LedgerValue | Refusal {
  if (plan === undefined) return refuse('phase', 'the ledger has no plan')
  const index = plan.roster.indexOf(seat)
  if (index < 0) return refuse('not-in-roster', `plan ${plan.generation} does not name this node`)
  if (value.permits.some(permit => permit.node === node || seatOf(permit) === seat))
    return refuse('unchanged', 'a permit is held for this roster position; the result is recorded on its release')
  const phase = activePhase(value)
  const ok = hasBit(value.ok, index)
  const behind = isBehind(value, plan, index)
  const back = phase === 'reversing' || phase === 'rolled-back'
  if (generation !== value.generation || image !== (back ? plan.previous : plan.image))
    return refuse('stale', `the reported image is not the target of generation ${value.generation}`)
  if (!ok && (isForward(phase) || behind))
    return advance({ ...value, ok: setBit(value.ok, index), progressAt: now }, plan)
  if (ok && (phase === 'reversing' || behind))
    return advance({ ...value, ok: clearBit(value.ok, index), progressAt: now }, plan)
  return refuse('unchanged', 'the ledger has already recorded this')
}

function pause(value: LedgerValue, reason: string, now: Millis): LedgerValue | Refusal {
  const { phase } = value
  if (phase !== 'canary' && phase !== 'rolling' && phase !== 'soaking' && phase !== 'reversing') {
    return refuse(phase === 'paused' ? 'unchanged' : 'phase', `generation ${value.generation} is ${phase}`)
  }
  return { ...value, phase: 'paused', resumeTo: phase, reason, progressAt: now }
}

function resume(value: LedgerValue, reason: string, now: Millis, plan: Plan | undefined): LedgerValue | Refusal {
  if (value.phase !== 'paused' || value.resumeTo === null)
    return refuse(
      isOver(value.phase) ? 'phase' : 'unchanged',
      `generation ${value.generation} is ${value.phase}, not paused`,
    )
  if (plan !== undefined && isForward(value.resumeTo) && hasFailed(value, plan))
    return refuse('denied', limitReached(plan))
  const resumed: LedgerValue = { ...value, phase: value.resumeTo, resumeTo: null, reason, progressAt: now }
  // The stage may have finished during the pause, and no later action would advance it.
  return plan === undefined ? resumed : advance(resumed, plan)
}

/** Skips the rest of the current stage or soak. */
function promote(value: LedgerValue, reason: string, now: Millis, plan: Plan | undefined): LedgerValue | Refusal {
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

function abort(value: LedgerValue, reason: string, now: Millis): LedgerValue | Refusal {
  if (isOver(value.phase))
    return refuse(
      value.phase === 'aborted' ? 'unchanged' : 'phase',
      `generation ${value.generation} is ${value.phase} already`,
    )
  return { ...value, phase: 'aborted', resumeTo: null, reason, progressAt: now }
}

function undo(value: LedgerValue, reason: string, now: Millis, plan: Plan | undefined): LedgerValue | Refusal {
  if (plan === undefined || value.phase === 'idle') return refuse('phase', 'there is no generation to undo')
  if (value.phase === 'rolled-back') return refuse('unchanged', `generation ${value.generation} is already rolled back`)
  if (value.phase === 'reversing') return refuse('unchanged', `generation ${value.generation} is already rolling back`)
  if (rollbackImage(plan) === null) return refuse('denied', `generation ${value.generation}: ${cannotRollBack(plan)}`)
  return advance({ ...value, phase: 'reversing', resumeTo: null, reason, progressAt: now }, plan)
}

function writeOff(
  value: LedgerValue,
  { node, reason, now }: Extract<LedgerAction, { type: 'write-off' }>,
  plan: Plan | undefined,
): LedgerValue | Refusal {
  if (isFenced(value, node)) return refuse('unchanged', 'this node is written off already')
  const held = value.permits.find(permit => permit.node === node)
  const index = plan?.roster.indexOf(held === undefined ? node : seatOf(held)) ?? -1
  // The node went down to try the new image and never came back.
  const wasTrying = held?.kind === 'replace' && held.generation === value.generation
  const freed: LedgerValue = {
    ...value,
    permits: value.permits.filter(permit => permit.node !== node),
    ...fence(value, [node]),
    writtenOff: index < 0 ? value.writtenOff : setBit(value.writtenOff, index),
    reason,
    progressAt: now,
  }
  if (plan === undefined) return freed
  // The text is stored in the value and compared by voters: do not reword (see `apply`).
  return wasTrying && index >= 0 && index < plan.canary
    ? fail(freed, plan, index, `it was written off while it was being replaced: ${reason}`)
    : advance(freed, plan)
}

function reconfigure(
  value: LedgerValue,
  { voters, of }: Extract<LedgerAction, { type: 'reconfigure' }>,
): LedgerValue | Refusal {
  // A set chosen in an earlier epoch may include a node that has since handed over its vote and left.
  if (of !== undefined && of !== value.epoch)
    return refuse('stale', `the new voters were chosen in epoch ${of}, but the ledger is in epoch ${value.epoch}`)
  if (voters.length % 2 === 0 || voters.length > 7)
    return refuse('phase', `a ledger has 1, 3, 5 or 7 voters, not ${voters.length}`)
  if (new Set(voters).size !== voters.length) return refuse('phase', 'a voter is named twice')
  // The request may predate the write-off. With too many lost voters, the next epoch could never be opened.
  if (voters.some(voter => isFenced(value, voter))) return refuse('fenced', 'one of the voters was written off')
  if (voters.length === value.voters.length && voters.every(voter => value.voters.includes(voter)))
    return refuse('unchanged', 'the ledger already has these voters')
  return { ...value, successors: voters }
}

/** The first value of the epoch after a closed one. */
export function successor(closed: LedgerValue): LedgerValue {
  if (closed.successors === null)
    throw new RangeError(`epoch ${closed.epoch} of the ledger of ${closed.group} is not closed`)
  return {
    ...closed,
    version: closed.version + 1,
    epoch: closed.epoch + 1,
    voters: closed.successors,
    successors: null,
  }
}
