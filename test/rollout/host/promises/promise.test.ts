import * as fc from 'fast-check'
import { expect, test } from 'vitest'
import type { Health, Millis } from '../../../../protocol/index.ts'
import {
  createPromise,
  PROMISE_TIMES_MS,
  type PromiseEffect,
  type PromiseInput,
  type PromiseMemory,
  type PromiseRules,
  promiseMemorySchema,
} from '../../../../rollout/index.ts'

const MINUTE = 60_000
const HOUR = 60 * MINUTE
/** The start time of the virtual clock, aligned to a full hour. */
const BEGIN = 480_000 * HOUR
const RULES: PromiseRules = { ttl: undefined, repair: { attempts: 3, backoff: 10_000 }, replace: false }

interface Given {
  readonly rules?: PromiseRules
  readonly memory?: PromiseMemory | undefined
  readonly begin?: number
  /** The duration of each simulated repair, and whether the repair makes the check pass. */
  readonly repair?: { readonly takes: number; readonly helps: boolean }
}

/** Runs a host promise's state machine on a virtual clock, firing its timers and completing its repairs. */
function host({ rules = RULES, memory, begin = BEGIN, repair = { takes: 1_000, helps: false } }: Given = {}) {
  let now = begin
  let wakeAt = Number.POSITIVE_INFINITY
  let ends = Number.POSITIVE_INFINITY
  let saved = memory
  const done: ((PromiseEffect | { readonly type: 'ended' }) & { readonly at: number })[] = []
  const machine = createPromise(rules, now as Millis, memory)
  const step = (input: PromiseInput): void => {
    for (const effect of machine.step(now as Millis, input)) {
      if (effect.type === 'wakeAt') wakeAt = effect.at
      else if (effect.type === 'save') saved = promiseMemorySchema.parse(machine.memory())
      else done.push({ ...effect, at: now })
      if (effect.type === 'repair') ends = now + repair.takes
      if (effect.type === 'cancel') ends = now
    }
  }
  const seen = (health: Health, reason = health === 'failing' ? 'it answered 503' : ''): void =>
    step({ type: 'seen', health, reason })
  step({ type: 'wake' })
  return {
    status: machine.status,
    done,
    step,
    seen,
    now: () => now,
    /** The persisted state. */
    saved: () => saved,
    pass(time: number): void {
      const end = now + time
      while (Math.min(wakeAt, ends) <= end) {
        now = Math.max(now, Math.min(wakeAt, ends))
        if (ends > now) step({ type: 'wake' })
        else {
          ends = Number.POSITIVE_INFINITY
          done.push({ type: 'ended', at: now })
          step({ type: 'repaired' })
          if (repair.helps) seen('passing')
        }
      }
      now = end
    },
    /** Advances the clock without running timers or checks. */
    sleep(time: number): void {
      now += time
    },
    /** The times of the effects of this type, in seconds since the start. */
    when: (type: PromiseEffect['type']) => done.filter(each => each.type === type).map(({ at }) => (at - begin) / 1000),
  }
}

test('runs a repair as soon as a host check fails, then retries with backoff up to the attempt limit', () => {
  const it = host()
  it.seen('passing')
  it.pass(MINUTE)
  expect(it.status()).toMatchObject({ state: 'kept', kept: 1000, reason: '' })
  it.seen('failing')
  expect(it.status()).toMatchObject({ state: 'repairing', reason: 'it answered 503', brokenAt: BEGIN + MINUTE })
  it.pass(5_000)
  expect(it.status().state).toBe('broken')
  it.pass(24 * HOUR)
  // Each repair takes 1 s, followed by backoffs of 10, 20 and 40 s.
  expect(it.when('repair')).toEqual([60, 71, 92])
  expect(it.done.filter(({ type }) => type === 'exhausted')).toMatchObject([
    { attempts: 3, replace: false, at: BEGIN + 133_000 },
  ])
  expect(it.status()).toMatchObject({ state: 'broken', kept: 0, repairedAt: BEGIN + 92_000 })
})

test('stops repairing once a repair succeeds, and resets the attempt count when the check keeps passing', () => {
  const it = host({ repair: { takes: 1_000, helps: true } })
  it.seen('failing')
  it.pass(HOUR)
  expect([it.when('repair'), it.when('mended')]).toEqual([[0], [1 + PROMISE_TIMES_MS.settled / 1000]])
  // A new outage resets the attempts and the backoff.
  it.seen('failing')
  expect(it.when('repair')).toEqual([0, 3600])
})

test('counts a flapping check as one outage with a limited number of repairs', () => {
  const it = host({ repair: { takes: 1_000, helps: true } })
  for (let round = 0; round < 200; round++) {
    it.seen('failing')
    it.pass(2 * MINUTE)
  }
  expect([it.when('broken').length, it.when('repair').length, it.when('exhausted').length]).toEqual([1, 3, 1])
})

test('enforces the attempt limit across restarts when the repair reboots the host', () => {
  let memory: PromiseMemory | undefined
  const attempts: number[] = []
  for (let start = 0; start < 10; start++) {
    const it = host({ memory, begin: BEGIN + start * 5 * MINUTE, repair: { takes: HOUR, helps: false } })
    it.seen('failing')
    it.pass(2 * MINUTE)
    for (const effect of it.done) if (effect.type === 'repair') attempts.push(effect.attempt)
    memory = it.saved()
  }
  expect(attempts).toEqual([1, 2, 3])
})

test('reinstalls the image when all repair attempts fail, but only once per outage', () => {
  const it = host({ rules: { ...RULES, replace: true } })
  it.seen('failing')
  it.pass(HOUR)
  it.step({ type: 'suspended', reason: 'layer app is being replaced' })
  it.pass(MINUTE)
  it.step({ type: 'suspended', reason: null })
  it.seen('failing')
  it.pass(24 * HOUR)
  expect(it.done.filter(({ type }) => type === 'exhausted')).toMatchObject([{ replace: true }])
  it.seen('passing')
  it.pass(HOUR)
  it.seen('failing')
  it.pass(HOUR)
  expect(it.when('exhausted')).toHaveLength(2)
  const bare = host({ rules: { ...RULES, repair: undefined, replace: true } })
  bare.seen('failing')
  expect(bare.done).toMatchObject([{ type: 'broken' }, { type: 'exhausted', attempts: 0 }, { type: 'changed' }])
})

test('cancels repairs and stops counting uptime while a layer is being replaced', () => {
  const it = host({ repair: { takes: HOUR, helps: false } })
  it.seen('passing')
  it.pass(MINUTE)
  it.seen('failing')
  it.step({ type: 'suspended', reason: 'layer app is being replaced' })
  expect(it.when('cancel')).toEqual([60])
  it.pass(10 * HOUR)
  expect(it.status()).toMatchObject({ state: 'suspended', reason: 'layer app is being replaced', kept: 1000 })
  expect(it.when('repair')).toEqual([60])
  it.step({ type: 'suspended', reason: null })
  // The state is unknown again, because the earlier check results were for the replaced program.
  expect(it.status().state).toBe('unknown')
  expect(it.when('repair')).toHaveLength(1)
  it.seen('failing')
  expect(it.when('repair')).toHaveLength(2)
})

test('retries after a minute if it fails to mark the image for reinstallation', () => {
  const it = host({ rules: { ...RULES, repair: undefined, replace: true } })
  it.seen('failing')
  it.step({ type: 'not-replaced' })
  it.pass(HOUR)
  expect(it.when('exhausted')).toEqual([0, PROMISE_TIMES_MS.taint / 1_000])
})

test('repairs and TTL expiry are not delayed if the clock is set back across a restart', () => {
  const ahead = host({ begin: BEGIN + 24 * HOUR, repair: { takes: 1_000, helps: false } })
  ahead.seen('failing')
  ahead.pass(5_000)
  const it = host({ memory: ahead.saved() })
  it.seen('failing')
  it.pass(MINUTE)
  expect(it.when('repair')).toEqual([10, 31])
  const rules = { ttl: HOUR, repair: undefined, replace: false }
  const said = host({ rules, begin: BEGIN + 24 * HOUR })
  said.step({ type: 'reported', problem: null })
  const late = host({ rules, memory: said.saved() })
  late.pass(HOUR)
  expect(late.status().state).toBe('broken')
})

test('publishes each new reported problem once, even if the promise is already broken', () => {
  const it = host({ rules: { ttl: HOUR, repair: undefined, replace: false } })
  it.step({ type: 'reported', problem: null })
  it.pass(HOUR)
  const before = it.when('changed').length
  for (const problem of ['diskfull', 'diskfull', 'no tape']) {
    it.step({ type: 'reported', problem })
    expect(it.status()).toMatchObject({ state: 'broken', reason: problem })
  }
  expect(it.when('changed')).toHaveLength(before + 2)
})

test('a TTL check fails when the TTL expires or a failure is reported', () => {
  const rules = { ttl: HOUR, repair: undefined, replace: false }
  const it = host({ rules })
  expect(it.status().state).toBe('unknown')
  it.pass(HOUR)
  expect(it.status()).toMatchObject({ state: 'broken', reason: 'no report received yet', brokenAt: BEGIN + HOUR })
  it.step({ type: 'reported', problem: null })
  it.pass(HOUR - 1)
  expect(it.status().state).toBe('kept')
  it.pass(1)
  expect(it.status()).toMatchObject({
    state: 'broken',
    reason: expect.stringMatching(/^no report received since 20/),
  })
  it.step({ type: 'reported', problem: null })
  it.step({ type: 'reported', problem: 'the disk is full' })
  expect(it.status()).toMatchObject({ state: 'broken', reason: 'the disk is full' })

  // The last report survives a restart. If the report's TTL expired while the daemon was down, the promise gets a
  // one-minute grace period.
  const memory = it.saved()
  expect(host({ rules, memory, begin: it.now() + MINUTE }).status()).toMatchObject({ state: 'broken' })
  it.step({ type: 'reported', problem: null })
  const late = host({ rules, memory: it.saved(), begin: it.now() + 5 * HOUR })
  expect(late.status().state).toBe('kept')
  late.pass(MINUTE)
  expect(late.status().state).toBe('broken')
})

test("a promise's 24-hour uptime excludes time when the host was asleep, and never rounds up to 100%", () => {
  const it = host({ rules: { ...RULES, repair: undefined } })
  it.seen('passing')
  it.pass(9 * HOUR)
  it.seen('failing')
  it.pass(1_000)
  it.seen('passing')
  it.pass(10 * MINUTE)
  expect(it.status().kept).toBe(999)
  it.seen('failing')
  it.pass(HOUR)
  expect(it.status().kept).toBeGreaterThanOrEqual(900)
  expect(it.status().kept).toBeLessThanOrEqual(910)
  // The host is suspended while the promise is broken. Time spent suspended must not lower the promise's uptime.
  it.sleep(8 * HOUR)
  it.seen('passing')
  it.pass(10 * MINUTE)
  expect(it.status().kept).toBeGreaterThanOrEqual(900)
  it.pass(25 * HOUR)
  expect(it.status().kept).toBe(1000)
})

test('throttles change notifications while a check keeps failing', () => {
  const it = host({ rules: { ...RULES, repair: undefined } })
  it.seen('passing')
  it.pass(HOUR)
  const before = it.when('changed').length
  it.seen('failing')
  // A different failure message is not a state change.
  for (let second = 0; second < 3600; second++) {
    it.seen('failing', `request ${second} was not answered`)
    it.pass(1_000)
  }
  expect(it.when('changed').length - before).toBeLessThanOrEqual(1 + HOUR / PROMISE_TIMES_MS.share)
  expect(it.status().reason).toBe('it answered 503')
})

const event = fc.oneof(
  fc.record({
    type: fc.constant('seen' as const),
    health: fc.constantFrom<Health>('passing', 'failing', 'failing', 'unknown'),
  }),
  fc.record({ type: fc.constant('suspended' as const), reason: fc.constantFrom('replaced', null, null) }),
  fc.record({
    type: fc.constant('pass' as const),
    time: fc.oneof(fc.integer({ min: 1, max: MINUTE }), fc.integer({ min: 1, max: HOUR })),
  }),
  fc.record({ type: fc.constant('crash' as const), away: fc.integer({ min: 1, max: HOUR }) }),
)

test('enforces the limits on repair attempts across daemon crashes', async () => {
  await fc.assert(
    fc.property(fc.array(event, { maxLength: 60 }), fc.integer({ min: 1, max: 20 * MINUTE }), (events, takes) => {
      const given: Given = { rules: { ...RULES, replace: true }, repair: { takes, helps: false } }
      let it = host(given)
      let attempts = 0
      let replaced = 0
      let last = Number.NEGATIVE_INFINITY
      let suspended = false
      let running = false
      const judge = (): void => {
        for (const effect of it.done.splice(0)) {
          if (effect.type === 'broken') {
            attempts = 0
            replaced = 0
            last = Number.NEGATIVE_INFINITY
          }
          if (effect.type === 'exhausted') replaced += 1
          if (effect.type === 'ended') running = false
          if (effect.type === 'repair') {
            expect([suspended, running]).toEqual([false, false])
            running = true
            attempts += 1
            expect(effect.attempt).toBe(attempts)
            expect(effect.at - last).toBeGreaterThanOrEqual(10_000 * 2 ** Math.max(0, attempts - 2))
            last = effect.at
          }
          expect(attempts).toBeLessThanOrEqual(3)
          expect(replaced).toBeLessThanOrEqual(1)
        }
        const { kept = 0 } = it.status()
        expect(kept).toBeGreaterThanOrEqual(0)
        expect(kept).toBeLessThanOrEqual(1000)
      }
      for (const next of events) {
        if (next.type === 'pass') it.pass(next.time)
        else if (next.type === 'seen') it.seen(next.health)
        else if (next.type === 'suspended') {
          suspended = next.reason !== null
          it.step(next)
        } else {
          it = host({ ...given, memory: it.saved(), begin: it.now() + next.away })
          suspended = false
          running = false
        }
        judge()
      }
    }),
    { numRuns: 200 },
  )
})
