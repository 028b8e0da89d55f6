// What hosts report about their apps, and the status that is made of it. Nothing here starts or stops a program.
export { observeLayer } from './observe.ts'
export { type AppPeers, canBeAsked, createAppPeers } from './peers.ts'
export { createPreflight } from './preflight.ts'
export { createProgramHost } from './program-host.ts'
export { createProgramUsers } from './program-users.ts'
export { planSelectOf, selectorOf } from './selector.ts'
export { sharedUsersOn } from './shared-users.ts'
export { appStatuses } from './status.ts'
