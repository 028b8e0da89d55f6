// Collects the facts for `fleetctl doctor`: clock offsets, port reachability in both directions, and disk space.
// It runs only on request, and answers the same checks from other members. The CLI interprets the results.
export { type CheckupRunner, createCheckup } from './checkup.ts'
export { CHECKUP, serveCheckup } from './peer.ts'
