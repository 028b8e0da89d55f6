// Apps: layers that a host creates because its group's ledger names a release, and what hosts tell each other about them.
// It decides nothing about when a program is replaced. That is the ledger's and the replacement machine's job.
export { type AppPeers, canBeAsked, createAppPeers, isReachable } from './peers.ts'
export { createPreflight } from './preflight.ts'
export { createProgramHost } from './program-host.ts'
export { createReleaseLayers, storedReleaseLayers } from './release-layers.ts'
export { selectorOf } from './selector.ts'
export { appStatuses } from './status.ts'
