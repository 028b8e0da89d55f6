// Installs fleetd on hosts, and upgrades it (upgrade/). This index is `fleetctl host add`, loaded on demand. host.ts
// works on one host, packages.ts finds what to install, fleet.ts decides which fleet the hosts join, and add.ts runs
// the steps. The operator's key never leaves this process.
export { add } from './add.ts'
