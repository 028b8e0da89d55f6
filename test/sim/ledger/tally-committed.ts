import { eraOf, type NodeId } from '../../../protocol/index.ts'
import { countBits, type LedgerValue } from '../../../rollout/index.ts'
import type { World } from './types.ts'

/** Counts what the committed values say has taken place, when `value` is found to be newer than `before`. */
export function tallyCommitted({ tally, hosts, watch, plan }: World, before: LedgerValue, value: LedgerValue): void {
  const lost = (node: string): boolean => hosts.get(node as NodeId)?.gone === true
  if (value.epoch > before.epoch) {
    if (eraOf(value.epoch) === eraOf(before.epoch)) tally['voters-changed'] += value.epoch - before.epoch
    if (before.voters.some(node => lost(node) && !value.voters.includes(node))) tally['lost-voter-replaced'] += 1
  }
  const fenced = value.fenced.filter(node => !before.fenced.includes(node))
  tally['written-off'] += fenced.length
  tally['written-off-paused'] += fenced.filter(node => !lost(node)).length
  const fresh = value.permits.filter(({ token }) => token >= before.nextToken)
  tally['stood-in'] += fresh.filter(({ seat }) => seat !== undefined).length
  if (value.plan === before.plan && fenced.length === 0)
    tally.skipped += countBits(value.writtenOff) - countBits(before.writtenOff)
  const begun = value.generation !== before.generation
  if (begun) tally.started += 1
  const started = begun ? plan(value.plan)?.body : undefined
  if (started?.select !== undefined) tally[started.select.length === 0 ? 'plan-for-all' : 'plan-for-rack'] += 1
  else if (started !== undefined) tally['plan-without-select'] += 1
  if (started?.layer === 'base') tally['plan-for-base'] += 1
  const over = value.phase === 'done' || value.phase === 'rolled-back'
  if (over && !begun && value.phase === before.phase)
    tally['went-late'] += value.permits.filter(
      ({ kind, token }) => token >= before.nextToken && (kind === 'replace' || kind === 'revert'),
    ).length
  if (value.phase === before.phase && !begun) return
  if (over && value.permits.some(({ kind }) => kind === 'drain')) tally['passed-over'] += 1
  const ordered = (verb: string): boolean => watch.wasOrdered(verb, value.generation)
  if (value.phase === 'paused' && !ordered('pause')) tally['paused-itself'] += 1
  if (value.phase === 'reversing' && !ordered('undo')) tally['reversed-itself'] += 1
  if (value.phase === 'done' || value.phase === 'rolled-back' || value.phase === 'aborted') tally[value.phase] += 1
}
