// The `fleetctl secret` commands, loaded on demand. They never print a secret's value, or input that might contain it.

export { remove, set } from './change.ts'
export { list } from './list.ts'
