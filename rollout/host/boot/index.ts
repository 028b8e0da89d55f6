// Pure decisions of a machine with two root partitions: which to write, when to boot it, and what a boot means.
// Each returns steps to run in order. A reset between any two of them must leave a machine that boots (B1).

export { type BootState, bootStateSchema, holds, isOnTrial, otherSlot, reportOf, type SlotName } from './state.ts'
export { afterStart, type BootStep, commit, disarm, flipTo, forgetTrial, write } from './steps.ts'
