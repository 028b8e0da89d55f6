import type { Checks, World } from '../types.ts'
import { createBudgetCheck } from './budget.ts'
import { createDataCheck } from './data.ts'
import { createDenialCheck } from './denials.ts'
import { createDisruptionCheck } from './disruption.ts'
import { createJobCheck } from './jobs.ts'
import { createLeaveCheck } from './leaves.ts'
import { overcommitted } from './memory.ts'
import { checkMoves, outageUnsettled } from './outage.ts'
import { isActive, rolloutOf } from './read.ts'
import { checkPlacements, misplaced } from './replicas.ts'
import { createStackCheck } from './stacks.ts'
import { createStageCheck } from './stages.ts'
import { createTargetCheck } from './targets.ts'

export function createChecks(world: () => World): Checks {
  const disruption = createDisruptionCheck(world)
  const targets = createTargetCheck(world)
  const budget = createBudgetCheck(world)
  const leaves = createLeaveCheck(world)
  const denials = createDenialCheck(world)
  const data = createDataCheck(world)
  const stages = createStageCheck(world)
  const stacks = createStackCheck(world)
  return {
    stages,
    stacks,
    disruption,
    targets,
    budget,
    leaves,
    denials,
    data,
    jobs: createJobCheck(world),
    committed(before, value) {
      disruption.committed(before, value)
      stages.committed(before, value)
      if (world().schedule.churn === undefined) return
      denials.committed(value)
      targets.committed(value)
      budget.committed(before, value)
      leaves.committed(before, value)
      checkPlacements(world(), before, value)
      checkMoves(world(), before, value)
      data.committed(before, value)
      stacks.committed(value)
    },
    unsettled() {
      const { schedule, neglected, watch } = world()
      const unfinished = stacks.unsettled()
      if (unfinished !== undefined) return unfinished
      for (const { name } of schedule.apps) {
        if (name === neglected) continue
        const rollout = rolloutOf(watch.newest(), name)
        if (isActive(rollout)) return `I5: the rollout of ${name} is still ${rollout!.phase}`
        const violation =
          targets.straggler(name) ?? misplaced(world(), name) ?? overcommitted(world(), name) ?? data.unsettled(name)
        if (violation !== undefined) return violation
      }
      return outageUnsettled(world())
    },
  }
}
