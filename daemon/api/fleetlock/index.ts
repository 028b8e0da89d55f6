// The FleetLock server (--fleetlock), which reboot managers such as Zincati ask before they restart a host. It maps
// two HTTP requests on loopback to permits in the group's ledger, and keeps no state of its own.

export { createFleetLock, type FleetLock } from './fleetlock.ts'
