// The pure state machine of a host promise, a condition that a host checks and repairs. It tracks uptime and decides
// when to repair and when to reinstall the slot. daemon/host/promises runs the checks and repairs.
export * from './promise.ts'
