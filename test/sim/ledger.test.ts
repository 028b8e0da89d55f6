import { describe, expect, test } from 'vitest'
import { addTally, type Broken, newTally, type Options, PLANTED, runSchedule } from './ledger/index.ts'
import { SWEEP, seedCount } from './seeds.ts'

// Runs a subset of the random fault scenarios that `npm run sim:ledger -- --schedules 100000` simulates.

const sum = newTally()
const violations = (seeds: number, options: Options = {}, first = 1): string[] =>
  Array.from({ length: seedCount(seeds) }, (_, index) => {
    const seed = first + index
    const { violations, tally } = runSchedule(seed, options)
    addTally(sum, tally)
    return violations.map(violation => `seed ${seed}: ${violation}`)
  }).flat()

test('all ledger invariants hold under random faults, churn, operator commands and attacks', () => {
  expect(violations(500, {}, 201)).toEqual([])
  expect(violations(60, { jobs: true })).toEqual([])
  expect(violations(60, { data: true })).toEqual([])
  expect(violations(60, { ports: true })).toEqual([])
  expect(violations(120, { failing: true })).toEqual([])
  expect(violations(30, { failing: true, data: true })).toEqual([])
  expect(violations(60, { stacks: true })).toEqual([])
  expect(violations(200, { rogue: true })).toEqual([])
  // Hardly any host stays listed as failed for long enough to be dismissed. One does with this seed.
  expect(violations(1, {}, 6_291)).toEqual([])
  const never = Object.entries(sum).filter(([, often]) => often === 0)
  if (SWEEP) expect(never, 'the events that never happened').toEqual([])
}, 300_000)

test.each([
  ['the list of hosts with data is full', 5_140],
  ['an update of that list arrives after the next rollout', 9_803],
  ['a host gets an app back before the voters have recorded its move', 11_350],
  ['a host gets an app back before it has stopped it', 16_317],
])('D1 holds if %s', (_, seed) => {
  expect(runSchedule(seed, { data: true }).violations).toEqual([])
})

test.each([
  ['a restored voter adopts a value that it had promised to refuse', 8_046],
  ['the rogue takes its turn in a rollback that has stalled', 2_024],
  ['the rogue drains itself during a rollout', 10_334],
])('the invariants hold if %s', (_, seed) => {
  expect(runSchedule(seed, { rogue: true }).violations).toEqual([])
})

test.each([3, 5, 7])(
  'all ledger invariants hold with %i voters',
  voters => {
    expect(violations(50, { voters }, 50_000)).toEqual([])
  },
  60_000,
)

test.runIf(SWEEP)('every simulated run finishes, and most grant at least three permits', () => {
  const outcomes = Array.from({ length: 50 }, (_, index) => runSchedule(1 + index, { churn: false }))
  expect(outcomes.every(outcome => outcome.finished)).toBe(true)
  expect(outcomes.filter(outcome => outcome.grants >= 3).length).toBeGreaterThan(30)
})

test('the same seed gives the same result', () => {
  expect(runSchedule(77)).toEqual(runSchedule(77))
})

// Each row lists an injected bug, the start of the expected violation message, and a seed that triggers the bug.
const CAUGHT: readonly [Broken, string, number][] = [
  ['permits-expire', 'two values are committed', 3],
  ['permits-expire', 'I1: ', 1],
  ['voters-forget', 'two values are committed', 1],
  ['voters-forget', 'I2: ', 1],
  ['voters-forget', 'I4: ', 1],
  ['next-promise-dropped', 'two values are committed', 19],
  ['reply-before-persist', 'two values are committed', 18],
  ['release-unbound', 'I2: ', 870],
  ['release-before-undrained', 'I2: ', 9],
  ['orders-unaddressed', 'I4: ', 100],
  ['turn-by-gossip', 'I1: ', 6],
  ['grant-without-re-read', 'I2: ', 16],
  ['earlier-answers-count', 'I2: ', 101],
  ['undo-outside-the-budget', 'I1: ', 72],
  ['unsigned-path', 'I3: ', 119],
  ['denied-forgotten', 'I6: ', 49],
  ['limit-ignored', 'I7: ', 8],
  ['expiry-ignored', 'I3: a host is drained for a plan that has expired', 360],
  ['expiry-ignored', 'I3: a host goes down for a plan that has expired', 56],
  ['recovery-of-the-known', 'I2: ', 43],
  ['recovery-of-the-living', 'I2: ', 68],
  ['drained-unasked', 'I1: ', 6],
  ['undrained-early', 'I2: ', 6],
  ['deaf', 'I5: ', 1],
  ['soak-cut-short', 'I13: a soak ended early', 2],
  ['soak-never-ended', 'I5: ', 2],
  ['waves-ignored', 'I13: a host went before its wave', 2],
]
const CAUGHT_WITH_CHURN: typeof CAUGHT = [
  ['roster-only', 'I8: layer', 7],
  ['selector-ignored', 'I8: a host converges', 21],
  ['failing-uncounted', 'I9: ', 44],
  ['vote-kept', 'I10: a clean leave', 8],
  ['offers-expire', 'I10: a host that has left', 243],
  ['permit-kept', 'I10: a host left with permit', 8],
  ['leavers-awaited', 'I10: generation', 5],
  ['drain-for-one-app', 'I1: app', 98],
  ['system-as-app', 'I1: app', 10],
  ['cap-ignored', 'I1: the cap', 25],
  ['never-stopped', 'I8: an unwanted', 18],
  ['pause-shared', 'I11: ', 65],
  ['outage-unnoticed', 'I12: ', 172],
  ['soak-despite-down', 'I13: a voter ends a soak while an updated host is down', 10],
  ['failover-ignored', 'P1: api runs on', 4],
  ['pin-ignored', 'P1: a pinned replica', 25],
  ['memory-ignored', 'P1: a replica of api is given to a host that lacks', 23],
  ['memory-ignored', 'P1: api stays on an overcommitted host', 93],
]
const CAUGHT_WITH_ROGUE: typeof CAUGHT = [
  ['members-write', 'S2: a voter stored', 1],
  ['members-write', 'I1: ', 26],
  ['members-write', 'I2: ', 2],
  ['anybody-releases', "S2: the rogue changed another host's permit", 6],
  ['anybody-releases', 'I1: ', 6],
  ['orders-unchecked', 'S2: ', 9],
  ['orders-reusable', 'S2: an order to pause took effect twice', 34],
  ['roster-ids-unchecked', 'S2: the rogue acted for a host that is alive', 9],
  ['announcements-trusted', 'S2: a host cached', 1],
  ['lone-claim-believed', 'S2: a host believes in voters', 2],
  ['hearsay-installed', 'S2: a voter stored', 92],
  ['loss-unnoticed', 'I1: ', 107],
  ['no-catch-up', 'I1: ', 733],
  ['no-catch-up', 'I2: ', 77],
  ['witness-ignored', 'I2: ', 17],
]
const CAUGHT_WITH_JOBS: typeof CAUGHT = [
  ['claim-by-gossip', 'J1: preDeploy of api started twice', 3],
  ['job-restarted', 'J1: tick of app started twice', 5],
  ['manual-as-scheduled', 'J1: a manual run of tick', 1],
  ['lost-at-once', 'J1: tick of app overlaps itself', 36],
  ['pre-deploy-ignored', 'J1: a host took generation', 7],
]
const CAUGHT_WITH_DATA: typeof CAUGHT = [
  ['data-unrecorded', 'D1: the ledger does not list', 1],
  ['data-gate-open', 'D1: db starts on empty data', 12],
  ['data-loss-unasked', 'D1: a plan takes api from the host with its oldest data', 1],
]
const CAUGHT_WITH_PORTS: typeof CAUGHT = [
  ['ports-ignored', 'P1: a replica of db is given to a host where its port', 22],
]
const CAUGHT_WITH_FAILURES: typeof CAUGHT = [
  ['failures-ignored', 'P2: db stays on a host where it fails', 14],
  ['failures-forgotten', 'P2: api moves in circles', 4],
  ['failing-data-moved', 'D1: api has data, and is moved', 1],
]
const CAUGHT_WITH_STACKS: typeof CAUGHT = [
  ['order-ignored', 'K1: a host flips out of order', 7],
  ['order-ignored', 'K1: a pre-deploy command runs out of order', 13],
  ['never-reverted', 'K1: an app did not go back', 14],
  ['data-reverted', 'K1: an app with data went back', 20],
  ['steps-unattended', 'K1: a deploy never ends', 6],
]
const NEEDS_PAUSE: Partial<Record<Broken, Options['always']>> = {
  'grant-without-re-read': 'pause-after-grant',
  'earlier-answers-count': 'pause-in-reread',
  'offers-expire': 'pause-after-offers',
}
describe.runIf(SWEEP).each([
  { churn: false, rogue: false, jobs: false, caught: CAUGHT },
  { churn: true, rogue: false, jobs: false, caught: CAUGHT_WITH_CHURN },
  { churn: false, rogue: true, jobs: false, caught: CAUGHT_WITH_ROGUE },
  { churn: true, rogue: false, jobs: true, caught: CAUGHT_WITH_JOBS },
  { churn: true, rogue: false, jobs: false, stacks: true, caught: CAUGHT_WITH_STACKS },
])('injected bugs (churn: $churn, rogue: $rogue, jobs: $jobs, stacks: $stacks)', ({ caught, ...kind }) => {
  test.each(caught)('the checker reports the injected bug %s as "%s"', (broken, violation, seed) => {
    const options = { ...kind, harshReleases: broken === 'release-unbound', always: NEEDS_PAUSE[broken] }
    expect(runSchedule(seed, options).violations).toEqual([])
    const { violations } = runSchedule(seed, { ...options, broken, seek: violation })
    expect(violations.some(text => text.startsWith(violation))).toBe(true)
  })
})

test.each(CAUGHT_WITH_DATA)('with data, the checker reports the injected bug %s as "%s"', (broken, violation, seed) => {
  expect(runSchedule(seed, { data: true }).violations).toEqual([])
  const { violations } = runSchedule(seed, { data: true, broken, seek: violation })
  expect(violations.some(text => text.startsWith(violation))).toBe(true)
})

test.each(CAUGHT_WITH_PORTS)(
  'with ports, the checker reports the injected bug %s as "%s"',
  (broken, violation, seed) => {
    expect(runSchedule(seed, { ports: true }).violations).toEqual([])
    const { violations } = runSchedule(seed, { ports: true, broken, seek: violation })
    expect(violations.some(text => text.startsWith(violation))).toBe(true)
  },
)

test.each(CAUGHT_WITH_FAILURES)(
  'with failing replicas, the checker reports the injected bug %s as "%s"',
  (broken, violation, seed) => {
    const options = { failing: true, data: violation.startsWith('D1') }
    expect(runSchedule(seed, options).violations).toEqual([])
    const { violations } = runSchedule(seed, { ...options, broken, seek: violation })
    expect(violations.some(text => text.startsWith(violation))).toBe(true)
  },
)

test('the test cases cover every injected bug and every ledger, job, placement, data and stack invariant', () => {
  const all = [
    ...CAUGHT,
    ...CAUGHT_WITH_CHURN,
    ...CAUGHT_WITH_ROGUE,
    ...CAUGHT_WITH_JOBS,
    ...CAUGHT_WITH_DATA,
    ...CAUGHT_WITH_PORTS,
    ...CAUGHT_WITH_FAILURES,
    ...CAUGHT_WITH_STACKS,
  ]
  expect(new Set<string>(all.map(([broken]) => broken))).toEqual(new Set(Object.keys(PLANTED)))
  const reported = all.flatMap(([, violation]) => violation.match(/^[DIJKP]\d+/) ?? [])
  expect(new Set(reported)).toEqual(
    new Set(['D1', 'J1', 'K1', 'P1', 'P2', ...Array.from({ length: 13 }, (_, index) => `I${index + 1}`)]),
  )
})
