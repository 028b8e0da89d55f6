// Pure drift logic: the taints on a slot, which members differ from their group's target images, and why.

export { type HostFacts, hostCauseOf, isAsInstalled, layerHealthOf, remedyForHeld, standingOf } from './cause.ts'
export { divergenceOf, type LayerDivergence, type LayerHost } from './divergence.ts'
export { nextDue, reinstallFor, type Taint, taintSchema, taintsOf, tooOldAt, withTaint } from './taints.ts'
