// The drift monitor: compares slots with their images, taints those that changed or exceeded their maximum age, and
// applies operators' taint and hotfix orders. The replacement state machine then reinstalls them, under a permit.
export { createDriftMonitor, type DriftMonitor } from './monitor.ts'
export type { MonitoredLayer } from './tainter.ts'
