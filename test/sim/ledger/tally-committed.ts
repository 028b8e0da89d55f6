import { eraOf, type NodeId, type Plan } from '../../../protocol/index.ts'
import type { LedgerValue } from '../../../rollout/index.ts'
import { appOf, hasApps, isActive, type Rollout, rolloutsOf } from './checks/read.ts'
import type { World } from './types.ts'

/** Adds the events that occurred between the committed values `before` and `value` to the run's tally. */
export function tallyCommitted(world: World, before: LedgerValue, value: LedgerValue): void {
  const { tally, hosts } = world
  const lost = (node: string): boolean => hosts.get(node as NodeId)?.gone === true
  if (value.epoch > before.epoch) {
    if (eraOf(value.epoch) === eraOf(before.epoch)) tally['voters-changed'] += value.epoch - before.epoch
    else if (hasApps(value)) tally['recovered-apps'] += 1
    if (before.voters.some(node => lost(node) && !value.voters.includes(node))) tally['lost-voter-replaced'] += 1
  }
  const fenced = value.fenced.filter(node => !before.fenced.includes(node))
  tally['written-off'] += fenced.length
  tally['written-off-paused'] += fenced.filter(node => !lost(node)).length
  const fresh = value.permits.filter(({ token }) => token >= before.nextToken)
  tally['stood-in'] += fresh.filter(({ seat }) => seat !== undefined).length
  tally['host-shared'] += fresh.filter(a => value.permits.some(b => a !== b && a.node === b.node)).length
  if (hasApps(value) && !hasApps(before)) {
    tally.converted += 1
    if (before.phase === 'paused') tally['converted-paused'] += 1
    if (before.permits.length > 0) tally['converted-with-permit'] += 1
  }
  for (const rollout of rolloutsOf(value)) tallyRollout(world, before, value, rollout)
}

function tallyPlan({ tally }: World, { select, layer, placement, image, previous }: Plan): void {
  tally.started += 1
  if (select === undefined) tally['plan-without-select'] += 1
  else tally[select.length === 0 ? 'plan-for-all' : 'plan-for-rack'] += 1
  if (layer === 'base') tally['plan-for-base'] += 1
  if (placement == null) return
  if (placement.replicas === null) tally['placed-by-tag'] += 1
  else tally[placement.failover === null ? 'placed-pinned' : 'placed-replicas'] += 1
  if (image === previous) tally.scaled += 1
}

function tallyRollout(world: World, before: LedgerValue, value: LedgerValue, rollout: Rollout): void {
  const { tally, hosts, watch } = world
  const { layer, phase, generation } = rollout
  const earlier = rolloutsOf(before).find(({ plan }) => plan === rollout.plan)
  if (earlier === undefined) {
    tallyPlan(world, world.plan(rollout.plan)!.body)
    if (rolloutsOf(value).filter(isActive).length > 1) tally['rolled-together'] += 1
  }
  const over = phase === 'done' || phase === 'rolled-back'
  if (phase === earlier?.phase) {
    const fresh = value.permits.filter(held => held.token >= before.nextToken && held.generation === generation)
    if (over) tally['went-late'] += fresh.filter(({ kind }) => kind === 'replace' || kind === 'revert').length
    for (const node of appOf(before, layer)?.assignment ?? []) {
      if (appOf(value, layer)?.assignment?.includes(node)) continue
      if (!hosts.get(node)!.alive) tally['failed-over'] += 1
      else if (hosts.get(node)!.drained) tally['moved-from-drained'] += 1
    }
    return
  }
  if (over && value.permits.some(({ kind }) => kind === 'drain')) tally['passed-over'] += 1
  if (phase === 'paused' && !watch.wasOrdered('pause', generation)) tally['paused-itself'] += 1
  if (phase === 'reversing' && !watch.wasOrdered('undo', generation)) tally['reversed-itself'] += 1
  if (over || phase === 'aborted') tally[rollout.stopped ? 'stopped' : phase] += 1
}
