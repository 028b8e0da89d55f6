// Runs rollouts, drains and reboots on this host. The state machines of the top-level rollout/ decide what to do; this
// folder feeds them ledger values and performs their effects. observer.ts passes the values on.
//
//   layer/        one layer's replacement, and the creation of layers
//   maintenance/  drains, reboots and shutdowns of the whole host
//   operator/     the plans and orders that operators submit, and the status that they read
//   jobs/         pre-deploy commands, scheduled jobs and one-off commands
//   placement/    which hosts run an app's replicas, and moving them
//   apps/         what hosts report about their apps

export { createHealthReporter, type HealthReporter } from './health-report.ts'
export { compileSelectors, labelsOf } from './host-labels.ts'
export { createHostLock, type HostLock } from './host-lock.ts'
export { createImageDemand } from './image-demand.ts'
export { agentFeatures, builtInAgent } from './layer/agent-layer.ts'
export { askForConfirmation } from './layer/confirmation.ts'
export { type Consents, createConsents } from './layer/consents.ts'
export { prepareLayerDirectories } from './layer/directories.ts'
export { createLayerFactory, type StopRequest } from './layer/factory.ts'
export { createLayer, type Layer } from './layer/layer.ts'
export { createLayerSet, type LayerSet } from './layer/layer-set.ts'
export { createReleaseLayers } from './layer/release-layers.ts'
export { createHostAvailability } from './maintenance/availability.ts'
export { openBootRecord } from './maintenance/boot-record.ts'
export { Downtime } from './maintenance/downtime.ts'
export { createDrains, type Drains } from './maintenance/drains.ts'
export { openFormerGroups } from './maintenance/former-groups.ts'
export { giveUpPermit } from './maintenance/give-up-permit.ts'
export { enterGroup, storedGroup } from './maintenance/home-group.ts'
export { createHostPermits } from './maintenance/host-permits.ts'
export { createReboots, type Reboots } from './maintenance/reboots.ts'
export { findImage, lackingOf } from './operator/lineage.ts'
export { createNodeOrders, type NodeOrders } from './operator/node-orders.ts'
export { readOrThrow } from './operator/reports.ts'
export { createRollouts, type Rollouts } from './operator/rollouts.ts'
export { stackViewsOf } from './operator/stacks.ts'
export { permitView } from './operator/status.ts'
export { createDataLedger } from './placement/data-ledger.ts'
export { createEvacuation, type Evacuation } from './placement/evacuation.ts'
export { Leases } from './placement/leases.ts'
export { createMoveLedger } from './placement/move-ledger.ts'
export { createRequirementsCache, type RequirementsCache, requirementsOf } from './placement/requirements.ts'
