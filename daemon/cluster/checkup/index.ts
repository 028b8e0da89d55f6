// Collects the facts for `fleetctl doctor`: clock offsets, port reachability in both directions, and disk space. The
// checks run only on request, and the CLI interprets the results. Also answers other members' checkup requests.
export { type CheckupRunner, createCheckup } from './checkup.ts'
