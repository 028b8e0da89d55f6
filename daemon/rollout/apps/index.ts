// Apps: layers that a host creates because its group's ledger names a release, and the RPCs that report on them. When a
// program is replaced is decided by the ledger and the replacement machine, not here.
export { observeLayer } from './observe.ts'
export { type AppPeers, canBeAsked, createAppPeers, isReachable } from './peers.ts'
export { createPreflight } from './preflight.ts'
export { createProgramHost } from './program-host.ts'
export { createProgramUsers } from './program-users.ts'
export { createReleaseLayers } from './release-layers.ts'
export { planSelectOf, selectorOf } from './selector.ts'
export { sharedUsersOn } from './shared-users.ts'
export { appStatuses } from './status.ts'
