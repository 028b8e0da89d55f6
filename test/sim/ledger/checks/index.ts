// The checkers of I8 to I10. They judge by the simulated hosts and the committed values, and call no decision code.
import type { LedgerValue } from '../../../../rollout/index.ts'
import type { World } from '../types.ts'
import { type BudgetCheck, createBudgetCheck } from './budget.ts'
import { createLeaveCheck, type LeaveCheck } from './leaves.ts'
import { createTargetCheck, type TargetCheck } from './targets.ts'

export interface ChurnChecks {
  readonly targets: TargetCheck
  readonly budget: BudgetCheck
  readonly leaves: LeaveCheck
  /** Call with each committed value that is newer than all before it. */
  committed(before: LedgerValue, value: LedgerValue): void
}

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
