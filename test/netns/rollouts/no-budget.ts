// Replaces the ledger's two budget modules, so that the voters grant any number of permits. The named exports below
// override the originals from `export *`.
export * from '../../../rollout/ledger/apps/budget.ts'
export * from '../../../rollout/ledger/rules/budget.ts'

export const overBudget = (): undefined => undefined
export const overAppBudget = overBudget
/** Reports every permit as non-disruptive. Otherwise a host that sees other hosts' permits would not request one. */
export const disrupts = (): boolean => false
