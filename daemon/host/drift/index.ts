// The drift monitor: compares slots with their images, taints slots that changed or exceeded their maximum age, and
// applies operators' taint and hotfix orders. The replacement state machine then takes a permit and reinstalls each
// tainted slot.
export { createDriftMonitor, type DriftMonitor } from './monitor.ts'
export type { MonitoredLayer } from './tainter.ts'
