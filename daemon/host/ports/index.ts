// Keeps the programs of a deployer's apps off the ports of other apps, also while those are down. The kernel does the
// filtering, so it goes on without the daemon. Nothing here starts or stops a program.
export { HOST } from './claims.ts'
export { openPortGuard, type PortGuard, type PortOwner, type PortSurvey } from './guard.ts'
export { declaredPorts, firstShared, type PortRange, publishedPorts, rangeOf } from './ranges.ts'
