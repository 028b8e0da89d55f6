import { expect, test } from 'vitest'
import { createPlans } from '../../../../daemon/ledger/plans/plans.ts'
import { LIMITS, type Plan, type Statement } from '../../../../protocol/index.ts'
import { image, plan } from '../../../rollout/ledger/fixtures.ts'

const TEMPLATE = plan()

/** Plans with consecutive generations, which all name the stack deploy that begins with generation `first`. */
function plansFrom(generation: number, count: number, first?: number): Statement<Plan>[] {
  const stack =
    first === undefined ? undefined : { name: 'shop', first, plans: 70, after: { healthy: [], started: [] } }
  return Array.from({ length: count }, (_, at) => ({
    ...TEMPLATE,
    id: image(`${generation + at} ${first}`),
    body: { ...TEMPLATE.body, generation: generation + at, stack },
  }))
}

function kept(...arriving: Statement<Plan>[][]): number[] {
  const plans = createPlans()
  for (const each of arriving.flat()) plans.add(each)
  return arriving.map(some => some.filter(({ id }) => plans.get(id) !== undefined).length)
}

test('all 70 plans of a stack deploy are kept before the ledger refers to them, in whichever order they arrive', () => {
  for (const deploy of [plansFrom(41, 70, 41), plansFrom(41, 70, 41).toReversed()])
    expect(kept(plansFrom(1, 40), deploy, plansFrom(111, 5))).toEqual([0, 70, 5])
})

test('the plans of a stack deploy are dropped once enough newer ones have arrived', () => {
  expect(kept(plansFrom(1, 70, 1), plansFrom(71, 32))).toEqual([0, 32])
})

test('a key cannot make a daemon keep any number of plans by naming one deploy in all of them', () => {
  expect(kept(plansFrom(1, 400, 1))[0]).toBeLessThanOrEqual(32 + LIMITS.apps)
  expect(kept(plansFrom(1, 100), plansFrom(101, 1, 0))).toEqual([31, 1])
})
