// The `machine` driver, which installs the operating system in one of two root partitions. rollout/host/boot decides
// the order of the steps; this folder writes partitions, talks to the boot loader and reboots.
export { createMachineDriver } from './machine.ts'
