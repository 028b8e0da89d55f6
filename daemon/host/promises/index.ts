// Promises that this host keeps: checks of what it is there for, a repair where one is broken, and how long each was kept (docs/promises.md).
// What is done when is decided in rollout/host/promises; here it is carried out, with no network. A slot is only marked, never replaced.
export { type PromisesConfig, promisesSchema } from './config.ts'
export { promisesOf } from './fleet.ts'
export { createPromises, type Promises } from './promises.ts'
