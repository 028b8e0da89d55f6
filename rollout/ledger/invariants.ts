import { isFenced } from './exclusions.ts'
import type { LedgerValue } from './value.ts'

/** Describes each invariant that the value violates. Empty for a valid value. */
export function invariants(value: LedgerValue): string[] {
  const broken: string[] = []
  if (value.permits.some(permit => permit.token >= value.nextToken))
    broken.push('a permit has a token that was not granted yet')
  if (new Set(value.permits.map(permit => permit.token)).size !== value.permits.length)
    broken.push('a token is held twice')
  if (new Set(value.permits.map(permit => permit.node)).size !== value.permits.length)
    broken.push('a node holds two permits')
  if (value.permits.some(permit => isFenced(value, permit.node)))
    broken.push('a node that was written off holds a permit')
  if ((value.phase === 'paused') !== (value.resumeTo !== null))
    broken.push('resumeTo must be set exactly when the rollout is paused')
  if (
    value.phase === 'rolled-back' &&
    // A node that was drained may still revert late, but none may move forward.
    value.permits.some(permit => permit.generation === value.generation && permit.kind === 'replace')
  )
    broken.push('a rolled-back generation still has replace permits')
  return broken
}
