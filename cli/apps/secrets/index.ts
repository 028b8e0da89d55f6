// The `fleetctl secret` commands, loaded on demand, and what `deploy` needs of secrets. They never print a secret's
// value, or any user input that might contain one.

export { remove, set } from './change.ts'
export { compareSecrets, type SecretState } from './compare.ts'
export { list, stackSecretNames } from './list.ts'
export { storeSecrets } from './store.ts'
export type { SecretScope } from './target.ts'
