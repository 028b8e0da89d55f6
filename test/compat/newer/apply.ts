import { apply as applyAsToday } from '../../../rollout/ledger/apply.ts'
import { isRefusal } from '../../../rollout/ledger/refusal.ts'

export * from '../../../rollout/ledger/apply.ts'

/**
 * Replaces rollout/ledger/apply.ts in a daemon that adds a field to the ledger, and prints what it finds there. It adds
 * the field only while it is the sole voter, so a field that another voter drops stays lost.
 */
export const apply: typeof applyAsToday = (value, action, plan) => {
  const { quota } = value as { quota?: unknown }
  process.stdout.write(`generation ${value.generation} has quota ${JSON.stringify(quota)}\n`)
  const result = applyAsToday(value, action, plan)
  return isRefusal(result) || value.voters.length > 1 ? result : { ...result, ...{ quota: { hosts: [7] } } }
}
