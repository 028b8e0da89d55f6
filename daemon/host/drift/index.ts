// The drift monitor: compares slots with their images, taints those that changed or exceeded their maximum age, and
// applies operators' taint and hotfix orders. It only taints; the replacement machine reinstalls, under a permit.
export { createDriftMonitor, type DriftMonitor } from './monitor.ts'
export type { MonitoredLayer } from './tainter.ts'
