// The local API under /v1: what can be asked, what goes in and what comes out, in one table of routes.
// The daemon checks requests with these schemas; fleetctl takes only their types, because it must start fast.

export * from './apps.ts'
export type * from './audit.ts'
export type * from './checkup.ts'
export type * from './events.ts'
export type * from './evidence.ts'
export { toDocument } from './fields.ts'
export type * from './fleet.ts'
export { readinessSchema } from './fleet.ts'
export type * from './images.ts'
export {
  type ConsentView,
  type Divergence,
  type DrainView,
  type Hotfixes,
  type Kept,
  type KeptLayer,
  type KeptView,
  keptOf,
  type MarkView,
} from './keep.ts'
export { describeKeyFile, formatKeyFile, parseKeyFile } from './key-file.ts'
export { KEY_SCHEME, proveKey, provenKey, type TlsSession } from './key-proof.ts'
export * from './logs.ts'
export * from './problem.ts'
export type * from './promises.ts'
export type * from './queries.ts'
export type * from './rollouts.ts'
export type { Route } from './route.ts'
export * from './routes.ts'
export * from './secrets.ts'
export type * from './services.ts'
export * from './uploads.ts'
