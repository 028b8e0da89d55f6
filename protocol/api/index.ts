// The HTTP API under /v1: one table of routes, with the schemas of their requests and responses. The daemon validates
// requests with these schemas. fleetctl imports only their types, so that it starts fast. The route table is not
// exported here, so that a daemon does not build it until the first request arrives.

export * from './alerts.ts'
export * from './apps.ts'
export type * from './audit.ts'
export type * from './checkup.ts'
export * from './data.ts'
export {
  type ConsentView,
  type Divergence,
  type DrainView,
  type DriftReport,
  type DriftReportView,
  driftReportSchema,
  type Hotfixes,
  type LayerDrift,
  type TaintView,
} from './drift.ts'
export type * from './events.ts'
export type * from './evidence.ts'
export * from './explanation.ts'
export { toDocument } from './fields.ts'
export type * from './fleet.ts'
export type * from './images.ts'
export { MAX_PREFERRED_HOLDERS } from './images.ts'
export type * from './invites.ts'
export type * from './jobs.ts'
export { describeKeyFile, formatKeyFile, parseKeyFile } from './key-file.ts'
export { KEY_SCHEME, proveKey, provenKey } from './key-proof.ts'
export * from './logs.ts'
export * from './problem.ts'
export type * from './promises.ts'
export type * from './queries.ts'
export type * from './rollouts.ts'
export type { Route } from './route.ts'
export type * from './routes.ts'
export type * from './secrets.ts'
export type * from './services.ts'
export * from './snapshot-status.ts'
export * from './stacks.ts'
export * from './uploads.ts'
export * from './usage.ts'
export type * from './voters.ts'
