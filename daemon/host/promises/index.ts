// Host promises: health objectives that this host checks, repairs when they break, and tracks over time. The state
// machine in rollout/host/promises decides; this folder performs its effects. It may taint a slot, but never replaces
// one.
export { type PromisesConfig, promisesSchema } from './config.ts'
export { promisesOf } from './fleet.ts'
export { createHostPromises, type HostPromises } from './promises.ts'
