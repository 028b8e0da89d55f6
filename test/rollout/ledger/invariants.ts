import type { Plan } from '../../../protocol/index.ts'
import { zoneIn } from '../../../rollout/ledger/rules/budget.ts'
import { isWrittenOff } from '../../../rollout/ledger/rules/exclusions.ts'
import { appsOf } from '../../../rollout/ledger/state/read.ts'
import { coversHost } from '../../../rollout/ledger/state/state.ts'
import type { LedgerValue } from '../../../rollout/ledger/state/value.ts'

/** Returns a description of each invariant that the ledger value violates, or an empty list if there are none. */
export function invariants(value: LedgerValue): string[] {
  const broken: string[] = []
  if (value.permits.some(permit => permit.token >= value.nextToken))
    broken.push('a permit has a token that was not granted yet')
  if (new Set(value.permits.map(permit => permit.token)).size !== value.permits.length)
    broken.push('a token is held twice')
  if (
    value.permits.some(a => value.permits.some(b => a !== b && a.node === b.node && (a.app === b.app || coversHost(b))))
  )
    broken.push('a node holds two permits for one app')
  if (value.permits.some(permit => isWrittenOff(value, permit.node)))
    broken.push('a node that was written off holds a permit')
  for (const { phase, resumeTo, generation } of appsOf(value)) {
    if ((phase === 'paused') !== (resumeTo !== null))
      broken.push('resumeTo must be set exactly when the rollout is paused')
    // After a rollback, a drained node may still need a permit to revert, but no node may hold a permit to update.
    if (
      phase === 'rolled-back' &&
      value.permits.some(permit => permit.generation === generation && permit.kind === 'replace')
    )
      broken.push('a rolled-back generation still has replace permits')
  }
  return broken
}

/**
 * Returns the zones that hold more permits than `plan` allows. A zone can exceed its cap only through permits that were
 * not granted under `plan`.
 */
export function crowdedZones(value: Pick<LedgerValue, 'permits'>, plan: Plan): string[] {
  const counts = new Map<string, number>()
  for (const { node, zone } of value.permits) {
    const where = zoneIn(plan, node) ?? zone
    counts.set(where, (counts.get(where) ?? 0) + 1)
  }
  return plan.zones === null ? [] : [...counts].filter(([, count]) => count > plan.zones!.cap).map(([zone]) => zone)
}
