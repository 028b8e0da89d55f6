// `fleetctl alerts` and `fleetctl notify`, loaded on demand. They never print a target's URL, which is a secret.

export { listAlerts } from './alerts.ts'
export { add, remove } from './change.ts'
export { list, test } from './targets.ts'
