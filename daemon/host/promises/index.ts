// Host promises: health objectives that this host checks, repairs when they break, and tracks over time. This folder
// carries out the decisions of the state machine in rollout/host/promises. The code here may taint a slot, but never
// reinstalls one.
export { promisesSchema } from './config.ts'
export { promisesOf } from './fleet.ts'
export { createHostPromises, type HostPromises } from './promises.ts'
