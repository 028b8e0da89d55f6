import type { ChurnChecks, World } from '../types.ts'
import { createBudgetCheck } from './budget.ts'
import { createLeaveCheck } from './leaves.ts'
import { createTargetCheck } from './targets.ts'

export function createChurnChecks(world: () => World): ChurnChecks {
  const targets = createTargetCheck(world)
  const budget = createBudgetCheck(world)
  const leaves = createLeaveCheck(world)
  return {
    ...{ targets, budget, leaves },
    committed(before, value) {
      if (world().schedule.churn === undefined) return
      targets.committed(value)
      budget.committed(before, value)
      leaves.committed(before, value)
    },
  }
}
