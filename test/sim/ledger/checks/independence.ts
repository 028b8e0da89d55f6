import type { Plan } from '../../../../protocol/index.ts'
import type { ProposerOutcome } from '../../../../rollout/index.ts'
import type { World } from '../types.ts'
import { hasApps, isActive, rolloutOf, storedTarget } from './read.ts'

// Checks invariant I11: a paused, failing or stuck app never blocks another app. After the faults end, operators leave
// one app unrepaired, and the other apps must still settle within the usual time.

export function isInTrouble({ watch, all }: World, name: string): boolean {
  const layers = all.filter(({ gone }) => !gone).flatMap(host => host.layers)
  return (
    isActive(rolloutOf(watch.newest(), name)) ||
    layers.some(layer => layer.name === name && Number.isFinite(layer.failingSince))
  )
}

/**
 * Relabels a late rollout as a violation of app independence (I11) if the app that the simulation deliberately leaves
 * broken is still stuck or failing.
 */
export function lateViolation(world: World, violation: string): string {
  const { neglected } = world
  return neglected !== undefined && isInTrouble(world, neglected)
    ? `I11: ${neglected} is in trouble, and another app is late (${violation})`
    : violation
}

/** Records a violation if a plan was refused with `conflict` although nothing in that plan's app conflicts with it. */
export function checkStart({ watch }: World, { layer, previous }: Plan, outcome: ProposerOutcome): void {
  if (outcome.type !== 'refused' || outcome.refusal.refused !== 'conflict' || !hasApps(outcome.value)) return
  if (!isActive(rolloutOf(outcome.value, layer)) && storedTarget(outcome.value, layer) === previous)
    watch.violations.push(`I11: a plan for ${layer} was refused: ${outcome.refusal.reason}`)
}
