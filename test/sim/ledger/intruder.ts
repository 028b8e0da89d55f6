import { millis, type Plan, type Statement } from '../../../protocol/index.ts'
import { historyOf, storedTarget } from './checks/read.ts'
import { POLICY_BUDGET, planOf, type Shape, V2 } from './fleet.ts'
import { spread } from './operator.ts'
import { drive } from './proposals.ts'
import type { World } from './types.ts'

type Kind = 'forged' | 'under-threshold' | 'expired' | 'replayed' | 'lower-generation' | 'wrong-group' | 'over-budget'
const KINDS: readonly Kind[] = [
  ...(['forged', 'under-threshold', 'expired', 'replayed', 'lower-generation', 'wrong-group', 'over-budget'] as const),
]

/**
 * Proposes an invalid plan with a false timestamp directly to the voters. This bypasses the daemon's checks, so only
 * the voters and the reducer can reject the plan.
 */
export function intrude(world: World): void {
  const { random } = world
  const kind = KINDS[random.int(KINDS.length)]!
  const plan = badPlan(world, kind)
  const host = world.all[random.int(world.all.length)]!
  if (plan !== undefined && host.alive) {
    world.tally[kind] += 1
    spread(world, plan)
    drive(world, host, { type: 'start', plan, now: millis(0) }, () => undefined, false)
  }
}

function badPlan({ schedule, watch, plan, begin }: World, kind: Kind): Statement<Plan> | undefined {
  const value = watch.newest()
  const shape: Shape = {
    hosts: schedule.hosts,
    k: schedule.k,
    canary: 0,
    maxFailed: 1,
    generation: value.generation + 1,
    image: V2,
    previous: storedTarget(value, 'app'),
    force: true,
    reason: kind,
  }
  switch (kind) {
    case 'forged':
      return planOf(shape, 'stranger')
    case 'under-threshold':
      return planOf(shape, 'one-operator')
    case 'expired':
      return planOf({ ...shape, notAfter: -60_000 })
    case 'replayed':
      return plan(historyOf(value, schedule.apps[0]!.name)[0]?.plan ?? null)
    case 'lower-generation':
      return value.generation === begin.generation ? undefined : planOf({ ...shape, generation: value.generation })
    case 'wrong-group':
      return planOf({ ...shape, group: 'db' })
    case 'over-budget':
      return planOf({ ...shape, k: POLICY_BUDGET + 1 })
    default:
      return kind satisfies never
  }
}
