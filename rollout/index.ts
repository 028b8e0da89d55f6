// Everything that takes a host from one image to the next: images, plans, the ledger and the replacement of a layer.
// The ledger, replacement and swarm logic are pure state machines; only images/ touches the disk. This folder imports
// only protocol/ and knows nothing about membership or the network.

export * from './alerts/index.ts'
export * from './audit/index.ts'
export * from './data/index.ts'
export * from './duties/index.ts'
export * from './host/boot/index.ts'
export * from './host/drain/index.ts'
export * from './host/drift/index.ts'
export * from './host/promises/index.ts'
export * from './host/watchdog.ts'
export * from './images/index.ts'
export * from './jobs/index.ts'
export * from './ledger/index.ts'
export * from './ledger/local/index.ts'
export * from './ledger/plans/index.ts'
export * from './members.ts'
export * from './placement/index.ts'
export * from './replacement/index.ts'
export * from './swarm/index.ts'
export * from './swarm/replicas/index.ts'
export * from './swarm/tags/index.ts'
