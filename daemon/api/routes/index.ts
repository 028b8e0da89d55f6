// The handlers of the HTTP API, one file per subject and keyed by route. Requests arrive already validated against
// the schemas in protocol/api. A handler throws `FleetError`, whose code becomes the HTTP status.
import type { ServerDeps } from '../deps.ts'
import type { ApiHandlers } from '../http/index.ts'
import { alertHandlers } from './alerts.ts'
import { appHandlers } from './apps.ts'
import { auditHandlers } from './audit.ts'
import { bundleHandlers } from './bundles.ts'
import { dataHandlers } from './data.ts'
import { dnsHandlers } from './dns.ts'
import { driftHandlers } from './drift.ts'
import { eventHandlers } from './events.ts'
import { imageHandlers, replicaHandlers } from './images.ts'
import { inviteHandlers } from './invites.ts'
import { jobHandlers } from './jobs.ts'
import { ledgerHandlers } from './ledger.ts'
import { logHandlers } from './logs.ts'
import { memberHandlers } from './members.ts'
import { monitorHandlers } from './monitor.ts'
import { nodeHandlers } from './node.ts'
import { policyHandlers } from './policy.ts'
import { rolloutHandlers } from './rollouts.ts'
import { secretHandlers } from './secrets.ts'
import { stackHandlers } from './stacks.ts'
import { uploadHandlers } from './uploads.ts'
import { usageHandlers } from './usage.ts'

export { createDeployers } from './deployer-checks.ts'
export { runTunnel } from './jobs.ts'

export const createApiHandlers = (deps: ServerDeps): ApiHandlers => ({
  ...nodeHandlers(deps),
  ...memberHandlers(deps),
  ...dnsHandlers(deps),
  ...policyHandlers(deps),
  ...inviteHandlers(deps),
  ...eventHandlers(deps),
  ...monitorHandlers(deps),
  ...imageHandlers(deps),
  ...replicaHandlers(deps),
  ...bundleHandlers(deps),
  ...uploadHandlers(deps),
  ...rolloutHandlers(deps),
  ...ledgerHandlers(deps),
  ...alertHandlers(deps),
  ...appHandlers(deps),
  ...stackHandlers(deps),
  ...jobHandlers(deps),
  ...dataHandlers(deps),
  ...logHandlers(deps),
  ...usageHandlers(deps),
  ...secretHandlers(deps),
  ...driftHandlers(deps),
  ...auditHandlers(deps),
})
