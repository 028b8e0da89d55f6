import { expect, test } from 'vitest'
import { millis, type Plan, type Statement } from '../../../protocol/index.ts'
import { appState, isRefusal, type LedgerAction, type LedgerValue, LOCAL_DUTIES } from '../../../rollout/index.ts'
import { NODES, NOW, plan as signPlan } from '../ledger/fixtures.ts'
import { applied, attempt, ledgerWith, withRollout } from '../ledger/formats.ts'
import { group } from '../ledger/group.ts'
import { TestVoter } from './voter.ts'

const MINUTE = 60_000
const HOUR = 60 * MINUTE

const plan = signPlan({
  roster: NODES.slice(0, 2),
  canary: 1,
  soak: 10 * MINUTE,
  deadline: 5 * MINUTE,
  progressDeadline: 10 * MINUTE,
})
const { body } = plan
const started = applied(ledgerWith(), { type: 'start', plan, now: NOW })
const rolling = (at: number): LedgerValue => withRollout(started, { phase: 'rolling', wave: 1, progressAt: millis(at) })
/** Returns a ledger value in which a soak began at time `at`, by the clock of the host that wrote the value. */
const soaking = (at: number): LedgerValue =>
  withRollout(rolling(at), { phase: 'soaking', wave: 0, soakUntil: millis(at + body.soak) })

/** Creates a voter whose clock is `ahead` milliseconds fast, and to which every member reports `layers`. */
function host(ahead = 0, layers: object[] = [], down: typeof NODES = [], change: object | null = {}): TestVoter {
  const voter = new TestVoter(LOCAL_DUTIES)
  voter.aheadMs = ahead
  for (const node of NODES) voter.list(node, { layers, ...change, ...(down.includes(node) && { status: 'failed' }) })
  if (change === null) voter.members = []
  return voter
}

/** Expects no proposal for `after` milliseconds, and then a proposal that the ledger accepts. */
function asksAfter(after: number, voter: TestVoter, value: LedgerValue): void {
  expect(voter.observe(value).wait(after - 100).asked).toEqual([])
  expect(takes(value, voter.wait(MINUTE).asked[0])).toBe(true)
}

const takes = (value: LedgerValue, action: LedgerAction | undefined): boolean =>
  action !== undefined && !isRefusal(attempt(value, action))

test('a host keeps asking to end an elapsed soak period until the rollout changes phase', () => {
  const voter = host()
  const value = soaking(NOW)
  voter.observe(value)
  voter.wait(body.soak - 100)
  expect(voter.asked).toEqual([])
  voter.wait(70_000)
  expect(voter.asked.length).toBeGreaterThanOrEqual(2)
  expect(takes(value, voter.asked[0])).toBe(true)
  voter.observe(withRollout(value, { phase: 'done' }))
  const before = voter.asked.length
  voter.wait(HOUR)
  expect(voter.asked.length).toBe(before)
})

test.each([
  ['the local clock is two hours ahead', 2 * HOUR, 0],
  ["the writer's clock is two hours behind", 0, -2 * HOUR],
  ["the writer's clock is a year ahead", 0, 365 * 24 * HOUR],
])('a soak lasts its planned duration when %s', (_case, observer, writer) => {
  const one = host(observer)
  one.observe(rolling(NOW + writer))
  asksAfter(body.soak, one, soaking(NOW + writer))
})

test('a host that starts during a soak waits only for the remaining time', () => {
  const voter = host()
  voter.observe(soaking(NOW - body.soak + MINUTE))
  voter.wait(MINUTE - 100)
  expect(voter.asked).toEqual([])
  voter.wait(1_000)
  expect(voter.asked).toHaveLength(1)
})

test.each([
  ['the local clock is two hours ahead', 2 * HOUR, 0],
  ["the writer's clock is two hours behind", 0, -2 * HOUR],
  ["the writer's clock is two hours ahead", 0, 2 * HOUR],
])('marks a rollout as stalled at its deadline when %s', (_case, observer, writer) => {
  const one = host(observer)
  one.observe(rolling(NOW - MINUTE + writer))
  asksAfter(15 * MINUTE, one, rolling(NOW + writer))
})

test('a host with an outdated ledger cannot mark a rollout as stalled after it has made progress', () => {
  const voter = host()
  voter.observe(rolling(NOW))
  voter.wait(16 * MINUTE)
  expect(takes(rolling(voter.now - 2 * MINUTE), voter.asked[0])).toBe(false)
})

test('keeps trying to mark a rollout as stalled while there is no quorum', () => {
  const voter = host()
  const value = rolling(NOW)
  for (let at = 0; at < HOUR; at += 5_000) {
    voter.observe(value)
    voter.wait(5_000)
  }
  expect(voter.asked.length).toBeGreaterThan(60)
})

test('does not mark a rollout as stalled outside its time window, even if its soak ended late', () => {
  const afternoon = Date.parse('2026-03-02T16:00:00Z')
  const voter = host(afternoon - NOW)
  const windows = [{ cron: '0 9 * * *', duration: 2 * HOUR, zone: 'UTC' }]
  const inWindow = { ...plan, body: { ...body, windows } } as Statement<Plan>
  voter.observe(soaking(afternoon - 7 * HOUR), () => inWindow)
  // The soak was due to end at 09:30.
  const value = rolling(Date.parse('2026-03-02T09:30:00Z'))
  voter.observe(value, () => inWindow)
  voter.wait(2 * HOUR)
  expect(voter.asked).toEqual([])
})

test('does not count fleet downtime towards the progress deadline', () => {
  asksAfter(15 * MINUTE, host(), rolling(NOW - 12 * HOUR))
})

test('failing health checks extend the soak period, but by no more than the health deadline', () => {
  const value = withRollout(soaking(NOW), { ok: Uint8Array.of(1) })
  asksAfter(body.soak + body.deadline, host(0, [{ layer: 'app', health: 'failing' }]), value)
})

const UPDATED = { layer: 'app', digest: body.image }
const canaryUpdated = (): LedgerValue => withRollout(soaking(NOW), { ok: Uint8Array.of(1) })

test('a soak does not end while the canary is down: the rollout pauses, and goes on when it returns', () => {
  const voter = host(0, [UPDATED], [NODES[0]!])
  const value = canaryUpdated()
  voter.observe(value)
  voter.wait(body.soak + 14 * MINUTE)
  expect(voter.asked).toEqual([])
  voter.wait(2 * MINUTE)
  const paused = applied(value, voter.asked.splice(0)[0]!)
  expect(appState(paused, 'app')).toMatchObject({ phase: 'paused', reason: { code: 'stalled' } })

  voter.observe(paused)
  voter.wait(HOUR)
  expect(voter.asked).toEqual([])
  voter.list(NODES[0]!, { status: 'alive' })
  voter.wait(body.minHealthy + 5_000)
  expect(appState(applied(paused, voter.asked[0]!), 'app')).toMatchObject({ phase: 'rolling', wave: 1 })
})

test('a canary that returns unhealthy after the soak time has the health deadline to report its failure', () => {
  const voter = host(0, [{ ...UPDATED, health: 'failing' }], [NODES[0]!])
  voter.observe(canaryUpdated())
  voter.wait(body.soak + 10 * MINUTE)
  voter.list(NODES[0]!, { status: 'alive' })
  voter.wait(body.deadline)
  expect(voter.asked).toEqual([])
})

test.each([
  ['has not had its turn', 1, {}],
  ['was written off', 0, { writtenOff: Uint8Array.of(1) }],
  ['is coordinated locally', 0, { local: true }],
])('a host that is down does not extend the soak if it %s', (_case, index, change) => {
  asksAfter(body.soak, host(0, [UPDATED], [NODES[index]!]), withRollout(canaryUpdated(), change))
})

test('a canary that went down before its update does not extend the soak of the host that took its place', () => {
  asksAfter(body.soak, host(0, [{ layer: 'app', digest: body.previous }], [NODES[0]!]), canaryUpdated())
})

test.each([
  ['is suspect', MINUTE, [], { status: 'suspect' }],
  ['is not in the member list yet', 10_000, [], null],
  ['was replaced by an instance that is down', 10 * MINUTE, [NODES[3]!], { replaces: { node: NODES[0] } }],
])('a soak does not end on time if the canary %s', (_case, delay, down, member) => {
  const voter = host(0, [UPDATED], down, member)
  voter.observe(canaryUpdated())
  voter.wait(body.soak + delay)
  expect(voter.asked).toEqual([])
})

test("the ledger neither stalls a soak early nor ends it during an operator's pause", () => {
  const value = canaryUpdated()
  const now = millis(NOW + body.soak + 14 * MINUTE)
  const { generation } = body
  expect(takes(value, { type: 'stall', generation, reason: 'stuck', now })).toBe(false)
  const paused = withRollout(value, { phase: 'paused', resumeTo: 'soaking' })
  expect(takes(paused, { type: 'soaked', generation, now })).toBe(false)
})

test.each([
  ['a stuck app rollout is marked as stalled', [], {}, true],
  ['a waiting system rollout is not marked as stalled', ['app'], {}, false],
  ['a rollout under a group-wide cap is not marked as stalled', [], { maxUnavailable: 1 }, false],
])('while other rollouts progress, %s', (_, systems, web, stalls) => {
  const { value } = group().start('v1', { deadline: MINUTE, progressDeadline: 2 * MINUTE })
  const voter = new TestVoter(LOCAL_DUTIES, { policy: () => ({ groups: { web } }) as never }, systems)
  for (let minute = 0; minute < 10; minute++) voter.observe({ ...value, progressAt: millis(voter.now) }).wait(MINUTE)
  expect(voter.asked.length > 0).toBe(stalls)
  expect(voter.wait(5 * MINUTE).asked).toContainEqual(expect.objectContaining({ type: 'stall' }))
})

test('setting the clock forward during a soak does not end it', () => {
  const voter = host().observe(rolling(NOW)).observe(soaking(NOW)).wait(MINUTE)
  voter.aheadMs = 2 * HOUR
  asksAfter(body.soak - MINUTE, voter, soaking(NOW))
})

test('a member that is no voter ends a soak only if a voter runs fleetd 0.1', () => {
  const ends = (change: object): boolean => {
    const voter = new TestVoter(LOCAL_DUTIES, { self: NODES[3]! }).list(NODES[1]!, change)
    return voter.observe(soaking(NOW)).wait(HOUR).asked.length > 0
  }
  expect([ends({}), ends({ features: [] })]).toEqual([false, true])
})
