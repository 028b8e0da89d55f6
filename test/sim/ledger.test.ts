import { describe, expect, test } from 'vitest'
import { addTally, type Broken, newTally, type Options, PLANTED, runSchedule } from './ledger/index.ts'

// A slice of what `npm run sim:ledger -- --schedules 100000` runs in full.

const sum = newTally()
const violations = (seeds: number, options: Options = {}, first = 1): string[] =>
  Array.from({ length: seeds }, (_, index) => {
    const seed = first + index
    const { violations, tally } = runSchedule(seed, options)
    addTally(sum, tally)
    return violations.map(violation => `seed ${seed}: ${violation}`)
  }).flat()

test('no schedule of faults, churn, orders and intruders breaks I1 to I10 or agreement', () => {
  expect(violations(650)).toEqual([])
  // A grant that lands after its host has left is rare, so this adds a schedule that has one.
  expect(violations(1, {}, 1645)).toEqual([])
  const never = Object.entries(sum).filter(([, often]) => often === 0)
  expect(never, 'the events that never happened').toEqual([])
}, 120_000)

test.each([3, 5, 7])(
  'the same with %i voters',
  voters => {
    expect(violations(80, { voters }, 50_000)).toEqual([])
  },
  60_000,
)

test('the schedules do something: permits are granted in most of them and every plan ends', () => {
  const outcomes = Array.from({ length: 50 }, (_, index) => runSchedule(1 + index, { churn: false }))
  expect(outcomes.every(outcome => outcome.finished)).toBe(true)
  expect(outcomes.filter(outcome => outcome.grants >= 3).length).toBeGreaterThan(30)
})

test('a seed is replayed exactly', () => {
  expect(runSchedule(77)).toEqual(runSchedule(77))
})

// Each planted fault, the violation that it must cause, and a seed that shows it.
const CAUGHT: readonly [Broken, string, number][] = [
  ['permits-expire', 'two values are committed', 2],
  ['permits-expire', 'I1: ', 6],
  ['voters-forget', 'two values are committed', 5],
  ['voters-forget', 'I2: ', 5],
  ['voters-forget', 'I4: ', 6],
  ['reply-before-persist', 'two values are committed', 204],
  ['release-unbound', 'I2: ', 17],
  ['release-before-undrained', 'I2: ', 9],
  ['orders-unaddressed', 'I4: ', 356],
  ['turn-by-gossip', 'I1: ', 2],
  ['grant-without-re-read', 'I2: ', 361],
  ['earlier-answers-count', 'I2: ', 506],
  ['undo-outside-the-budget', 'I1: ', 326],
  ['unsigned-path', 'I3: ', 44],
  ['denied-forgotten', 'I6: ', 11],
  ['limit-ignored', 'I7: ', 7],
  ['expiry-ignored', 'I3: a host is drained for a plan that has expired', 153],
  ['expiry-ignored', 'I3: a host goes down for a plan that has expired', 315],
  ['recovery-of-the-known', 'I2: ', 1163],
  ['recovery-of-the-living', 'I2: ', 18],
  ['drained-unasked', 'I1: ', 6],
  ['undrained-early', 'I2: ', 22],
  ['deaf', 'I5: ', 1],
]
const CAUGHT_WITH_CHURN: typeof CAUGHT = [
  ['roster-only', 'I8: layer', 11],
  ['selector-ignored', 'I8: a host converges', 21],
  ['failing-uncounted', 'I9: ', 5],
  ['vote-kept', 'I10: a clean leave', 5],
  ['permit-kept', 'I10: a host left with permit', 11],
  ['leavers-awaited', 'I10: generation', 12],
]
describe.each([
  { churn: false, caught: CAUGHT },
  { churn: true, caught: CAUGHT_WITH_CHURN },
])('churn: $churn', ({ churn, caught }) => {
  test.each(caught)('with %s it reports "%s"', (broken, violation, seed) => {
    const options = { churn, harshReleases: broken === 'release-unbound' }
    expect(runSchedule(seed, options).violations).toEqual([])
    const { violations } = runSchedule(seed, { ...options, broken, seek: violation })
    expect(violations.some(text => text.startsWith(violation))).toBe(true)
  })
})

test('every planted fault is reported, and each of I1 to I10 by one of them', () => {
  const all = [...CAUGHT, ...CAUGHT_WITH_CHURN]
  expect(new Set<string>(all.map(([broken]) => broken))).toEqual(new Set(Object.keys(PLANTED)))
  const reported = all.flatMap(([, violation]) => violation.match(/^I\d+/) ?? [])
  expect(new Set(reported)).toEqual(new Set(Array.from({ length: 10 }, (_, index) => `I${index + 1}`)))
})
