// Keeps the programs of a deployer's apps off the ports of other apps, also while those are down. The kernel does the
// filtering, so it goes on without the daemon. Nothing here starts or stops a program.
export { describeOwner, HOST } from './claims.ts'
export { openPortGuard, type PortGuard } from './guard.ts'
export type { PortOwner } from './listening.ts'
export { declaredPorts, firstShared, fixedPorts, type PortRange, publishedPorts, rangeOf } from './ranges.ts'
