// The `fleetctl secret` commands, loaded on demand, and what `deploy` and `notify` need of secrets. They never print a secret's
// value, or any user input that might contain one.

export { remove, set } from './change.ts'
export { compareSecrets, type SecretState } from './compare.ts'
export { list, stackSecretNames } from './list.ts'
export { removeSecret, sendAll, storeSecrets } from './store.ts'
export { findGroup, findHost, type SecretScope } from './target.ts'
export { readValue } from './value.ts'
