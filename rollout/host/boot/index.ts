// Pure A/B boot logic for a host with two root partitions: which partition to write, when to boot it, and whether that
// boot succeeded. Each function returns steps to run in order. The host must stay bootable if it is reset between any
// two steps (invariant B1).

export { type BootState, bootStateSchema, holds, isOnTrial, otherSlot, reportOf, type SlotName } from './state.ts'
export { afterStart, type BootStep, commit, disarm, flipTo, forgetTrial, type Tried, write } from './steps.ts'
