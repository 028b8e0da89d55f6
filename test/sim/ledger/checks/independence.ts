import type { Plan } from '../../../../protocol/index.ts'
import type { ProposerOutcome } from '../../../../rollout/index.ts'
import type { World } from '../types.ts'
import { hasApps, isActive, rolloutOf, storedTarget } from './read.ts'

// I11: an app that is paused, failing or stuck holds up no other. After the faults, operators leave one app as it is
// until the others have settled, which those must do within the usual time.

export function isInTrouble({ watch, all }: World, name: string): boolean {
  const layers = all.filter(({ gone }) => !gone).flatMap(host => host.layers)
  return (
    isActive(rolloutOf(watch.newest(), name)) ||
    layers.some(layer => layer.name === name && Number.isFinite(layer.failingSince))
  )
}

/** An app that is late while another is left in trouble breaks I11 too. */
export function lateViolation(world: World, violation: string): string {
  const { neglected } = world
  return neglected !== undefined && isInTrouble(world, neglected)
    ? `I11: ${neglected} is in trouble, and another app is late (${violation})`
    : violation
}

/** A plan may conflict only with the state of its own app. */
export function checkStart({ watch }: World, { layer, previous }: Plan, outcome: ProposerOutcome): void {
  if (outcome.type !== 'refused' || outcome.refusal.refused !== 'conflict' || !hasApps(outcome.value)) return
  if (!isActive(rolloutOf(outcome.value, layer)) && storedTarget(outcome.value, layer) === previous)
    watch.violations.push(`I11: a plan for ${layer} was refused: ${outcome.refusal.reason}`)
}
