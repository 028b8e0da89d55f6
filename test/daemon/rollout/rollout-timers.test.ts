import { afterEach, beforeEach, expect, test, vi } from 'vitest'
import { createRolloutTimers } from '../../../daemon/rollout/rollout-timers.ts'
import { millis, type Plan, type Statement, seededRandom } from '../../../protocol/index.ts'
import { appState, isRefusal, type LedgerAction, type LedgerValue } from '../../../rollout/index.ts'
import { NODES, NOW, plan as signPlan } from '../../rollout/ledger/fixtures.ts'
import { applied, attempt, ledgerWith, withRollout } from '../../rollout/ledger/formats.ts'
import { quiet } from '../network/support.ts'

const MINUTE = 60_000
const HOUR = 60 * MINUTE

beforeEach(() => void vi.useFakeTimers())
afterEach(() => void vi.useRealTimers())

const plan = signPlan({
  ...{ roster: NODES.slice(0, 2), canary: 1, soak: 10 * MINUTE },
  ...{ deadline: 5 * MINUTE, progressDeadline: 10 * MINUTE },
})
const { body } = plan
const started = applied(ledgerWith(), { type: 'start', plan, now: NOW })
const rolling = (at: number): LedgerValue => withRollout(started, { phase: 'rolling', wave: 1, progressAt: millis(at) })
/** Returns a ledger value in which a soak began at time `at`, by the clock of the host that wrote the value. */
const soaking = (at: number): LedgerValue =>
  withRollout(rolling(at), { phase: 'soaking', wave: 0, soakUntil: millis(at + body.soak) })

/** Creates the rollout timers of a host whose clock is `ahead` milliseconds fast. */
function host(ahead = 0, layers: object[] = [], down: typeof NODES = [], member: object | null = {}) {
  const asked: LedgerAction[] = []
  const upkeep = createRolloutTimers({
    groups: {
      async propose(_group, action) {
        asked.push(action)
        return { type: 'no-quorum', reason: 'nobody answers' }
      },
    },
    members: {
      down: () => down.map(node => ({ node, zone: '' })),
      find: node => (member === null ? undefined : ({ id: node, status: 'alive', layers, ...member } as never)),
    },
    now: () => millis(Date.now() + ahead),
    random: seededRandom(1),
    log: quiet,
  })
  return {
    asked,
    observe: (value: LedgerValue, of = plan) => upkeep.observe(appState(value, 'app'), of),
    stop: upkeep.stop,
  }
}

/** Expects no proposal for `after` milliseconds, and then a proposal that the ledger accepts. */
async function asksAfter(after: number, { asked, observe, stop }: ReturnType<typeof host>, value: LedgerValue) {
  observe(value)
  await vi.advanceTimersByTimeAsync(after - 100)
  expect(asked).toEqual([])
  await vi.advanceTimersByTimeAsync(MINUTE)
  expect(takes(value, asked[0])).toBe(true)
  stop()
}

const takes = (value: LedgerValue, action: LedgerAction | undefined): boolean =>
  action !== undefined && !isRefusal(attempt(value, action))

test('a host keeps asking to end an elapsed soak period until the rollout changes phase', async () => {
  const { asked, observe, stop } = host()
  const value = soaking(Date.now())
  observe(value)
  await vi.advanceTimersByTimeAsync(body.soak - 100)
  expect(asked).toEqual([])
  await vi.advanceTimersByTimeAsync(70_000)
  expect(asked.length).toBeGreaterThanOrEqual(2)
  expect(takes(value, asked[0])).toBe(true)
  observe(withRollout(value, { phase: 'done' }))
  const before = asked.length
  await vi.advanceTimersByTimeAsync(HOUR)
  expect(asked.length).toBe(before)
  stop()
})

test.each([
  ['the local clock is two hours ahead', 2 * HOUR, 0],
  ["the writer's clock is two hours behind", 0, -2 * HOUR],
  ["the writer's clock is a year ahead", 0, 365 * 24 * HOUR],
])('a soak lasts its planned duration when %s', async (_case, observer, writer) => {
  const one = host(observer)
  one.observe(rolling(Date.now() + writer))
  await asksAfter(body.soak, one, soaking(Date.now() + writer))
})

test('a host that starts during a soak waits only for the remaining time', async () => {
  const { asked, observe, stop } = host()
  observe(soaking(Date.now() - body.soak + MINUTE))
  await vi.advanceTimersByTimeAsync(MINUTE - 100)
  expect(asked).toEqual([])
  await vi.advanceTimersByTimeAsync(1_000)
  expect(asked).toHaveLength(1)
  stop()
})

test.each([
  ['the local clock is two hours ahead', 2 * HOUR, 0],
  ["the writer's clock is two hours behind", 0, -2 * HOUR],
  ["the writer's clock is two hours ahead", 0, 2 * HOUR],
])('marks a rollout as stalled at its deadline when %s', async (_case, observer, writer) => {
  const one = host(observer)
  one.observe(rolling(Date.now() - MINUTE + writer))
  await asksAfter(15 * MINUTE, one, rolling(Date.now() + writer))
})

test('a host with an outdated ledger cannot mark a rollout as stalled after it has made progress', async () => {
  const { asked, observe, stop } = host()
  observe(rolling(Date.now()))
  await vi.advanceTimersByTimeAsync(16 * MINUTE)
  expect(takes(rolling(Date.now() - 2 * MINUTE), asked[0])).toBe(false)
  stop()
})

test('keeps trying to mark a rollout as stalled while there is no quorum', async () => {
  const { asked, observe, stop } = host()
  const value = rolling(Date.now())
  for (let at = 0; at < HOUR; at += 5_000) {
    observe(value)
    await vi.advanceTimersByTimeAsync(5_000)
  }
  expect(asked.length).toBeGreaterThan(60)
  stop()
})

test('does not mark a rollout as stalled outside its time window, even if its soak ended late', async () => {
  vi.setSystemTime(new Date('2026-03-02T16:00:00Z'))
  const { asked, observe, stop } = host()
  const windows = [{ cron: '0 9 * * *', duration: 2 * HOUR, zone: 'UTC' }]
  const inWindow = { ...plan, body: { ...body, windows } } as Statement<Plan>
  observe(soaking(Date.now() - 7 * HOUR), inWindow)
  // The soak was due to end at 09:30.
  const value = rolling(Date.parse('2026-03-02T09:30:00Z'))
  observe(value, inWindow)
  await vi.advanceTimersByTimeAsync(2 * HOUR)
  expect(asked).toEqual([])
  stop()
})

test('does not count fleet downtime towards the progress deadline', async () => {
  await asksAfter(15 * MINUTE, host(), rolling(Date.now() - 12 * HOUR))
})

test('failing health checks extend the soak period, but by no more than the health deadline', async () => {
  const value = withRollout(soaking(Date.now()), { ok: Uint8Array.of(1) })
  await asksAfter(body.soak + body.deadline, host(0, [{ layer: 'app', health: 'failing' }]), value)
})

const UPDATED = { layer: 'app', digest: body.image }
const canaryUpdated = (): LedgerValue => withRollout(soaking(Date.now()), { ok: Uint8Array.of(1) })

test('a soak does not end while the canary is down: the rollout pauses, and goes on when it returns', async () => {
  const down = [NODES[0]!]
  const { asked, observe, stop } = host(0, [UPDATED], down)
  const value = canaryUpdated()
  observe(value)
  await vi.advanceTimersByTimeAsync(body.soak + 14 * MINUTE)
  expect(asked).toEqual([])
  await vi.advanceTimersByTimeAsync(2 * MINUTE)
  const paused = applied(value, asked.splice(0)[0]!)
  expect(appState(paused, 'app')).toMatchObject({ phase: 'paused', reason: { code: 'stalled' } })

  observe(paused)
  await vi.advanceTimersByTimeAsync(HOUR)
  expect(asked).toEqual([])
  down.pop()
  await vi.advanceTimersByTimeAsync(body.minHealthy + 5_000)
  expect(appState(applied(paused, asked[0]!), 'app')).toMatchObject({ phase: 'rolling', wave: 1 })
  stop()
})

test('a canary that returns unhealthy after the soak time has the health deadline to report its failure', async () => {
  const down = [NODES[0]!]
  const { asked, observe, stop } = host(0, [{ ...UPDATED, health: 'failing' }], down)
  observe(canaryUpdated())
  await vi.advanceTimersByTimeAsync(body.soak + 10 * MINUTE)
  down.pop()
  await vi.advanceTimersByTimeAsync(body.deadline)
  expect(asked).toEqual([])
  stop()
})

test.each([
  ['has not had its turn', 1, {}],
  ['was written off', 0, { writtenOff: Uint8Array.of(1) }],
  ['is coordinated locally', 0, { local: true }],
])('a host that is down does not extend the soak if it %s', async (_case, index, change) => {
  await asksAfter(body.soak, host(0, [UPDATED], [NODES[index]!]), withRollout(canaryUpdated(), change))
})

test('a canary that went down before its update does not extend the soak of the host that took its place', async () => {
  await asksAfter(body.soak, host(0, [{ layer: 'app', digest: body.previous }], [NODES[0]!]), canaryUpdated())
})

test.each([
  ['is suspect', MINUTE, [], { status: 'suspect' }],
  ['is not in the member list yet', 10_000, [], null],
  ['was replaced by an instance that is down', 10 * MINUTE, [NODES[3]!], { replaces: { node: NODES[0] } }],
])('a soak does not end on time if the canary %s', async (_case, delay, down, member) => {
  const { asked, observe, stop } = host(0, [UPDATED], down, member)
  observe(canaryUpdated())
  await vi.advanceTimersByTimeAsync(body.soak + delay)
  expect(asked).toEqual([])
  stop()
})

test("the ledger neither stalls a soak early nor ends it during an operator's pause", () => {
  const value = canaryUpdated()
  const now = millis(Date.now() + body.soak + 14 * MINUTE)
  const { generation } = body
  expect(takes(value, { type: 'stall', generation, reason: 'stuck', now })).toBe(false)
  const paused = withRollout(value, { phase: 'paused', resumeTo: 'soaking' })
  expect(takes(paused, { type: 'soaked', generation, now })).toBe(false)
})
