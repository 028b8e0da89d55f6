// Installs fleetd on hosts, and upgrades it (upgrade/). This index exports `fleetctl host add`, and is loaded on
// demand. host.ts operates on a single host, packages.ts chooses what to install, package/ assembles it, fleet.ts
// decides which fleet the hosts join, and add.ts runs the steps. The operator's key never leaves this process.
export { add } from './add.ts'
