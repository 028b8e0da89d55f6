// Pure drift logic: the taints on a slot, and which members differ from their group's target images.

export { type ConvergenceInput, convergenceOf, remedyForHeld } from './convergence.ts'
export { divergenceOf, type LayerDivergence, type LayerHost, type Straggler } from './divergence.ts'
export { markOf, nextDue, type SlotMark, slotMarkSchema, taintsOf, tooOldAt, withMark } from './marks.ts'
