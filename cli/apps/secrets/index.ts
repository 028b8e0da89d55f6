// The commands of `fleetctl secret`, loaded when one is run. Nothing here prints a value, or text that may be one.

export { remove, set } from './change.ts'
export { list } from './list.ts'
