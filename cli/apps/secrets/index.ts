// The commands of `fleetctl secret`, loaded when one is run. Nothing here prints a value, or text that may be one.
export { list } from './list.ts'
export { remove } from './remove.ts'
export { set } from './set.ts'
