// How this host takes part in rollouts: one replacement machine a layer, the ledgers it reads and votes in, and the plans it knows.
// It decides nothing: the machines of rollout/ do, and this folder carries their effects out.
// It knows the network through `Network` and the members through `MemberLookup`.

export { planRefused } from './audit-entries.ts'
export { askForConfirmation } from './confirmation.ts'
export { type Consents, createConsents } from './consents.ts'
export type { Draft } from './draft.ts'
export { createDrains, type Drains } from './drains.ts'
export { createTurns } from './host-lock.ts'
export { createHostPermits, type HostPermits } from './host-permits.ts'
export { createLayer, type Layer } from './layer.ts'
export { findImage, lackingOf, lineageOf } from './lineage.ts'
export { createKeepOrders, type KeepOrders } from './node-orders.ts'
export { predecessors } from './predecessors.ts'
export { createReboots, type Reboots } from './reboots.ts'
export { createRollouts, type Rollouts } from './rollouts.ts'
export { statusOf } from './status.ts'
