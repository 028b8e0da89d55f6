// What a host does for its group's ingress: it shares certificates with the group, orders those that are due, and keeps
// the files that Caddy reads. This folder does not know which domains exist; daemon/rollout/ingress supplies them.
export type { Certificates, Wanted } from './certificates.ts'
export { IngressDirectory } from './directory.ts'
export { issuerOf, type Order, openCertificates } from './open.ts'
export { Prober } from './probe.ts'
export { type CertificateState, certificateStateSchema, ownCertificate, stateOf } from './state.ts'
