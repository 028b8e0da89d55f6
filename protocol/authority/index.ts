// Authorization: verifies the policy chain, and decides whether the signers of a statement were allowed to sign it.
export * from './authority.ts'
export { assertNotFromTheFuture } from './checks.ts'
export * from './deployers.ts'
export * from './grants.ts'
export * from './nodes.ts'
export * from './operators.ts'
export * from './refusals.ts'
export type { Authority } from './types.ts'
