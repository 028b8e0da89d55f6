import { millis, type Policy } from '../../../protocol/index.ts'
import {
  createDuties,
  type DutyAction,
  type DutyEffect,
  type DutyInput,
  type Fleet,
  isNewer,
  type LedgerValue,
  type ProposerOutcome,
} from '../../../rollout/index.ts'
import { checkMove } from './checks/memory.ts'
import { rolloutsOf } from './checks/read.ts'
import { EPOCH_START } from './fleet.ts'
import { placementLookups } from './member-view.ts'
import { dutiesAsPlanted } from './planted-duties.ts'
import { propose } from './proposals.ts'
import type { EventKind } from './tally.ts'
import type { Host, World } from './types.ts'

// Runs the real machine of the voters' duties, and performs its effects as daemon/rollout/duty-runner.ts does.

/** Leases have their own simulator, in test/sim/ownership. */
const REPORTED: Record<Exclude<DutyAction['type'], 'lease'>, EventKind> = {
  soaked: 'soak-ended',
  stall: 'stalled',
  skip: 'skipped',
  reclaim: 'reclaimed',
  assign: 'reassigned',
  'record-data': 'data-recorded',
  finish: 'job-lost',
  'stack-step': 'stack-step',
}

export function bootDuties(world: World, host: Host): void {
  const { cap, reclaimAfterMs, apps, hasNoDuties } = world.schedule
  if (hasNoDuties) return
  const policy = { groups: { web: { maxUnavailable: cap, reclaimAfter: reclaimAfterMs } } } as unknown as Policy
  const fleet: Fleet = {
    ...placementLookups(world),
    self: host.node,
    members: {
      ...host.member.view.directory,
      // The directory would index all members for each answer.
      isSystem: (_, layer) => apps.some(({ name, isSystem }) => name === layer && isSystem),
    },
    ownGroup: () => host.member.group,
    policy: () => policy,
    isCompiled: () => true,
  }
  host.duties = { machine: createDuties(dutiesAsPlanted(world), fleet, world.random), wakes: 0 }
}

/** Passes a value to the duties, unless it is older than the last, which the daemon's cache would not let through. */
export function observeDuties(world: World, host: Host, value: LedgerValue): void {
  const { duties } = host
  if (duties === undefined || (duties.value !== undefined && isNewer(duties.value, value))) return
  duties.value = value
  duties.voterSince = value.voters.includes(host.node) ? (duties.voterSince ?? world.now) : undefined
  input(world, host, { type: 'ledger', value, plans: world.plan })
}

function input(world: World, host: Host, next: DutyInput): void {
  const now = {
    monotonic: world.now - EPOCH_START,
    steady: host.member.view.now(),
    wall: millis(world.now + host.skew),
  }
  for (const effect of host.duties!.machine.step(now, next)) perform(world, host, effect)
}

function perform(world: World, host: Host, effect: DutyEffect): void {
  const duties = host.duties!
  switch (effect.type) {
    case 'wakeAt': {
      const mine = ++duties.wakes
      return world.at(host, Math.max(0, EPOCH_START + effect.at - world.now), () => {
        if (mine === duties.wakes) input(world, host, { type: 'wake' })
      })
    }
    case 'load':
      duties.loadedFor = effect.value
      return world.at(host, 0, () => input(world, host, { type: 'loaded', duty: effect.duty }))
    case 'propose':
      return submit(world, host, effect)
    case 'report':
      if (effect.action.type !== 'lease') world.tally[REPORTED[effect.action.type]] += 1
      if (effect.action.type === 'stack-step' && effect.action.move === 'begin') world.tally['stack-step-early'] += 1
      if (effect.action.type === 'stall' && rolloutsOf(duties.value!).some(({ resumeTo }) => resumeTo === 'soaking'))
        world.tally['soak-stalled'] += 1
      return
    case 'dismiss':
      world.tally.dismissed += 1
      world.hosts.get(effect.node)!.member.isDismissed = true
      return
    default:
      return effect satisfies never
  }
}

/** A proposal that has timed out goes on, like one that was forwarded, and may still be committed. */
function submit(world: World, host: Host, { duty, action, timeoutMs }: Extract<DutyEffect, { type: 'propose' }>): void {
  const duties = host.duties!
  if (action.type === 'soaked') world.checks.stages.endsSoak(host, duties.value!, action.generation!)
  if (action.type === 'assign') checkMove(world, duties.loadedFor!, action)
  if (action.type === 'reclaim') world.checks.disruption.reclaiming(action.node, action.tokens)
  let isAnswered = false
  const answer = (outcome: ProposerOutcome): void => {
    if (isAnswered) return
    isAnswered = true
    if (outcome.type !== 'no-quorum') observeDuties(world, host, outcome.value)
    input(world, host, { type: 'answered', duty, outcome })
  }
  world.at(host, timeoutMs, () => answer({ type: 'no-quorum', reason: 'timed out' }))
  propose(world, host, action, outcome => world.at(host, 0, () => answer(outcome)))
}
