// Replaces rollout/ledger/budget.ts, so that the voters grant any number of permits. Named exports win over `export *`.
export * from '../../../rollout/ledger/budget.ts'

export const overBudget = (): undefined => undefined
export const overAppBudget = overBudget
/** Without this, a host that has seen the others' permits would not ask for its own. */
export const disrupts = (): boolean => false
