// Replaces rollout/ledger/budget.ts, so that the voters grant any number of permits. Named exports win over `export *`.
export * from '../../../rollout/ledger/budget.ts'

export const overBudget = (): undefined => undefined
export const overAppBudget = overBudget
/** Treats no permit as a disruption. Otherwise a host that sees the others' permits would not request its own. */
export const disrupts = (): boolean => false
