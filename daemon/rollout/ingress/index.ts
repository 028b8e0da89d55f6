// Derives a group's domains from its ledger, keeps them on this host for the ingress, and reports on them.
// The certificates and Caddy's files are the job of daemon/host/ingress.
export { assertMayClaimDomains, assertServicesAreOwn } from './owners.ts'
export { createIngressRunner, type IngressRunner } from './runner.ts'
export { declaredBy } from './sites.ts'
export { domainViews } from './status.ts'
