// What a host does about a promise of its own (a service's end purpose, not a Promise of JavaScript): how long it was kept, when it is
// repaired, and when its slot is to be put in place afresh. Pure: daemon/host/promises looks, repairs and tells.
export {
  createPromise,
  PROMISE_TIMES,
  type PromiseEffect,
  type PromiseInput,
  type PromiseMachine,
  type PromiseMemory,
  type PromiseRules,
  promiseMemorySchema,
} from './promise.ts'
