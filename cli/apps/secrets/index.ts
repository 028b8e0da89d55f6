// The `fleetctl secret` commands, loaded on demand. They never print a secret's value, or any user input that might
// contain one.

export { remove, set } from './change.ts'
export { list } from './list.ts'
