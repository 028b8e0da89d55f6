import { apply as applyAsToday } from '../../../rollout/ledger/reducer/apply.ts'
import { isRefusal } from '../../../rollout/ledger/rules/refusal.ts'

export * from '../../../rollout/ledger/reducer/apply.ts'

/**
 * Simulates a newer rollout/ledger/reducer/apply.ts that adds a `quota` field to the ledger and prints that field on each
 * action. The field is added only while this node is the sole voter, so if another voter later drops the field, the
 * loss is permanent and the test can detect it.
 */
export const apply: typeof applyAsToday = (value, action, plan) => {
  const { quota } = value as { quota?: unknown }
  process.stdout.write(`generation ${value.generation} has quota ${JSON.stringify(quota)}\n`)
  const result = applyAsToday(value, action, plan)
  return isRefusal(result) || value.voters.length > 1 ? result : { ...result, quota: { hosts: [7] } }
}
