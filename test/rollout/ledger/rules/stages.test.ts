import * as fc from 'fast-check'
import { describe, expect, test } from 'vitest'
import { type Millis, NO_GATES, type Plan, type Statement } from '../../../../protocol/index.ts'
import {
  type AppState,
  hasBit,
  isRefusal,
  type LedgerAction,
  type LedgerValue,
  type Refusal,
  stalled,
} from '../../../../rollout/index.ts'
import { caseCount } from '../../../sim/seeds.ts'
import { image, later, NODES, NOW, plan } from '../fixtures.ts'
import { attempt, ledgerWith, view } from '../formats.ts'
import { crowdedZones, invariants } from '../invariants.ts'

// Tests the reducer's canaries, waves, soaks, final analysis period and per-zone limit.

const ran: LedgerValue = ledgerWith({ app: image('v1') })
const WAVES: Partial<Plan> = { strategy: 'waves', waves: [1, 3, 5], soak: 10_000, previous: image('v1'), maxFailed: 2 }
const MINUTE = 60_000

/** Creates a test ledger for one plan, and checks the invariants after each accepted action. */
function ledger(under: Statement<Plan>) {
  let value = under.body.previous === null ? ledgerWith() : ran
  const act = (action: LedgerAction): LedgerValue | Refusal => {
    const result = attempt(value, action)
    if (!isRefusal(result)) {
      expect(invariants(result)).toEqual([])
      value = result
    }
    return result
  }
  const did = (action: LedgerAction): void => {
    const result = act(action)
    if (isRefusal(result)) throw new Error(`${action.type}: ${result.reason}`)
  }
  const refused = (action: LedgerAction): Refusal | undefined => {
    const result = attempt(value, action)
    return isRefusal(result) ? result : undefined
  }
  const grant = (at: number, now = NOW, unavailable: number[] = []): LedgerAction => ({
    type: 'grant',
    node: NODES[at]!,
    zone: 'z',
    unavailable: unavailable.map(other => ({ node: NODES[other]!, zone: 'z' })),
    now,
  })
  did({ type: 'start', plan: under, now: NOW })
  return {
    value: () => value,
    did,
    refused,
    grant,
    /** Grants node `at` a permit, and then releases the permit with `outcome`. */
    replace(at: number, outcome: 'ok' | 'rolledback' = 'ok', now = NOW) {
      did(grant(at, now))
      const { token } = value.permits.at(-1)!
      did({ type: 'release', node: NODES[at]!, token, outcome, reason: 'because', now })
    },
  }
}
const unhealthy = (at: number): LedgerAction => ({
  type: 'unwell',
  node: NODES[at]!,
  generation: 1,
  reason: 'it answers no more',
  now: NOW,
})
const soaked = (now: Millis): LedgerAction => ({ type: 'soaked', now })
const order = (type: 'pause' | 'resume' | 'promote' | 'undo'): LedgerAction => ({ type, reason: 'because', now: NOW })

describe('waves', () => {
  test('starts each wave after the previous wave has soaked', () => {
    const l = ledger(plan(WAVES))
    expect(l.refused(l.grant(1))).toMatchObject({ refused: 'turn', reason: expect.stringContaining('wave 1 of 3') })
    l.replace(0)
    expect(view(l.value())).toMatchObject({ phase: 'soaking', wave: 0, soakUntil: later(10_000) })
    expect(l.refused(l.grant(1))).toMatchObject({ refused: 'turn', reason: expect.stringContaining('10 s') })
    expect(l.refused(soaked(later(9_999)))).toMatchObject({ refused: 'turn' })
    l.did(soaked(later(10_000)))
    expect(view(l.value())).toMatchObject({ phase: 'rolling', wave: 1 })
    l.replace(2)
    l.replace(1)
    l.did(soaked(later(10_000)))
    l.replace(4)
    l.replace(3)
    expect(view(l.value())).toMatchObject({ phase: 'done', targets: { app: image('v2') } })
  })

  test('skips a wave whose hosts are already updated, and skips the soak time if all hosts are updated', () => {
    const l = ledger(plan({ ...WAVES, soak: 0 }))
    for (const at of [1, 2, 0])
      l.did({ type: 'already', node: NODES[at]!, generation: 1, image: image('v2'), now: NOW })
    expect(view(l.value())).toMatchObject({ phase: 'rolling', wave: 2 })
    const m = ledger(plan(WAVES))
    for (const at of [4, 3, 2, 1, 0])
      m.did({ type: 'already', node: NODES[at]!, generation: 1, image: image('v2'), now: NOW })
    expect(view(m.value()).phase).toBe('done')
  })

  test('a promote order starts the next wave without waiting for the current wave or its soak period', () => {
    const l = ledger(plan(WAVES))
    l.did(order('promote'))
    expect(view(l.value())).toMatchObject({ phase: 'rolling', wave: 1 })
    l.replace(0)
    l.replace(1)
    l.replace(2)
    l.did(order('pause'))
    l.did(order('promote'))
    expect(view(l.value())).toMatchObject({ phase: 'rolling', wave: 2, resumeTo: null })
    expect(l.refused(order('promote'))).toMatchObject({ refused: 'phase' })
    l.replace(3)
    l.replace(4)
    expect(view(l.value()).phase).toBe('done')
  })

  test('a soak keeps its end time across pause and resume', () => {
    const l = ledger(plan(WAVES))
    l.replace(0)
    l.did(order('pause'))
    expect(l.refused(soaked(later(MINUTE)))).toMatchObject({ refused: 'phase' })
    l.did(order('resume'))
    expect(view(l.value())).toMatchObject({ phase: 'soaking', soakUntil: later(10_000) })
  })

  test('waits for the soak period after the canaries update, before starting the next wave', () => {
    const l = ledger(plan({ canary: 1, soak: 1_000 }))
    l.replace(0)
    expect(view(l.value())).toMatchObject({ phase: 'soaking', reason: expect.stringContaining('canaries') })
    l.did(soaked(later(1_000)))
    expect(view(l.value())).toMatchObject({ phase: 'rolling', wave: 1 })
  })
})

describe('health monitoring of updated hosts', () => {
  test("completes a rollout only after the analysis period that follows the last host's update", () => {
    const l = ledger(plan({ analysis: 5_000, previous: image('v1'), roster: NODES.slice(0, 2) }))
    l.replace(0)
    l.replace(1)
    expect(view(l.value())).toMatchObject({ phase: 'soaking', targets: { app: image('v1') } })
    l.did(soaked(later(5_000)))
    expect(view(l.value())).toMatchObject({ phase: 'done', targets: { app: image('v2') } })
  })

  test('counts each host that turns unhealthy after updating as one failure, and includes it in the rollback', () => {
    const l = ledger(plan(WAVES))
    l.replace(0)
    l.did(unhealthy(0))
    expect(view(l.value())).toMatchObject({ phase: 'soaking', denied: [] })
    expect(l.refused(unhealthy(0))).toMatchObject({ refused: 'unchanged' })
    expect(l.refused(unhealthy(1))).toMatchObject({ refused: 'turn' })
    l.did(soaked(later(10_000)))
    l.replace(1)
    l.did(unhealthy(1))
    expect(view(l.value())).toMatchObject({ phase: 'reversing', denied: [image('v2')] })
    l.did(l.grant(1))
    expect(l.value().permits.at(-1)).toMatchObject({ kind: 'revert' })
    expect([0, 1].every(at => hasBit(view(l.value()).ok, at) && hasBit(view(l.value()).failed, at))).toBe(true)
  })

  test('rolls back if a canary becomes unhealthy during the soak', () => {
    const l = ledger(plan({ canary: 1, soak: 1_000, maxFailed: 5, previous: image('v1') }))
    l.replace(0)
    l.did(unhealthy(0))
    expect(view(l.value()).phase).toBe('reversing')
  })

  test('rejects a report that a host is unhealthy once the rollout is done or rolling back', () => {
    const l = ledger(plan({ roster: NODES.slice(0, 1), previous: image('v1') }))
    l.replace(0)
    expect(l.refused(unhealthy(0))).toMatchObject({ refused: 'phase' })
    l.did(order('undo'))
    expect(l.refused(unhealthy(0))).toMatchObject({ refused: 'phase' })
  })
})

describe('per-zone limit', () => {
  const zones = { cap: 1, names: ['a', 'b'], of: [0, 0, 1, 1, 1] }

  test('the per-zone limit uses the zones in the plan, not the zone that a node reports', () => {
    const l = ledger(plan({ zones, maxUnavailable: 3 }))
    l.did(l.grant(0))
    expect(l.refused(l.grant(1))).toMatchObject({ refused: 'zone', reason: expect.stringContaining('zone a') })
    expect(l.refused({ ...l.grant(1), zone: 'elsewhere' } as LedgerAction)).toMatchObject({ refused: 'zone' })
    l.did(l.grant(2))
    expect(crowdedZones(l.value(), plan({ zones }).body)).toEqual([])
    expect(crowdedZones({ ...l.value(), permits: [0, 1].map(at => permit(at)) }, plan({ zones }).body)).toEqual(['a'])
  })
  const permit = (at: number): LedgerValue['permits'][0] => ({
    token: at,
    node: NODES[at]!,
    zone: 'z',
    kind: 'replace',
    generation: 1,
    since: NOW,
  })

  test("counts unavailable members against their zone's limit", () => {
    const l = ledger(plan({ zones, maxUnavailable: 3 }))
    expect(l.refused(l.grant(2, NOW, [3]))).toMatchObject({ refused: 'zone' })
    expect(l.refused(l.grant(2, NOW, [1]))).toBeUndefined()
    const beside = (zone: string): LedgerAction =>
      ({ ...l.grant(2), unavailable: [{ node: NODES[6]!, zone }] }) as LedgerAction
    expect(l.refused(beside('b'))).toMatchObject({ refused: 'zone' })
    expect(l.refused(beside('c'))).toBeUndefined()
  })

  test('enforces the per-zone limit during a rollback', () => {
    const l = ledger(plan({ zones, maxUnavailable: 3, previous: image('v1') }))
    l.replace(0)
    l.replace(1)
    l.did(order('undo'))
    l.did(l.grant(0))
    expect(l.refused(l.grant(1))).toMatchObject({ refused: 'zone' })
  })
})

test('an expired plan cannot start or advance, but can roll back', () => {
  const p = plan({ previous: image('v1') })
  const over = (p.body.notAfter + 1) as Millis
  expect(attempt(ran, { type: 'start', plan: p, now: over })).toMatchObject({ refused: 'expired' })
  const l = ledger(p)
  l.replace(0)
  expect(l.refused(l.grant(1, over))).toMatchObject({ refused: 'expired' })
  l.did(order('undo'))
  expect(l.refused(l.grant(0, over))).toBeUndefined()
})

test("records each rollout's outcome in the history, and evicts the oldest first", () => {
  let value = ran
  for (let generation = 1; generation <= 20; generation++) {
    const p = plan({
      generation,
      roster: NODES.slice(0, 1),
      previous: view(value).targets.app!,
      image: image(`i${generation}`),
    })
    const actions: LedgerAction[] = [
      { type: 'start', plan: p, now: NOW },
      generation % 2 === 0
        ? { type: 'abort', reason: 'no', now: NOW }
        : { type: 'already', node: NODES[0]!, generation, image: image(`i${generation}`), now: NOW },
    ]
    for (const action of actions) {
      const next = attempt(value, action)
      if (isRefusal(next)) throw new Error(next.reason)
      value = next
    }
  }
  expect(view(value).history.map(past => past.generation)).toEqual(Array.from({ length: 16 }, (_, at) => at + 5))
  expect(view(value).history.at(-1)).toMatchObject({ generation: 20, end: null })
  expect(view(value).history.at(-2)).toMatchObject({ generation: 19, end: { phase: 'done', ok: 1, failed: 0 } })
  expect(view(value).history.at(-3)).toMatchObject({
    generation: 18,
    end: { phase: 'aborted', reason: { detail: 'no' }, ok: 0 },
  })
})

describe('stall detection', () => {
  const patience = 10_000 + NO_GATES.progressDeadline
  const of = (rest: Partial<Plan>, after: number, change: Partial<AppState> = {}): string | undefined => {
    const p = plan(rest)
    const value = attempt(ran, { type: 'start', plan: plan({ ...rest, previous: image('v1') }), now: NOW })
    return stalled({ ...view(value as LedgerValue), ...change }, p.body, later(after))
  }
  test('reports a stall once a rollout has made no progress for deadline + progressDeadline', () => {
    expect(of({}, patience - 1)).toBeUndefined()
    expect(of({}, patience)).toMatch(/nothing has moved for 10 minutes/)
    expect(of({ progressDeadline: 1_000 }, 11_000)).toMatch(/11 seconds/)
  })
  test('does not report a stall during a soak period, during a pause or outside the maintenance window', () => {
    expect(of({}, 2 * patience, { phase: 'soaking' })).toBeUndefined()
    expect(of({}, 2 * patience, { phase: 'paused' })).toBeUndefined()
    const closed = [{ cron: '0 0 1 1 *', duration: MINUTE, zone: 'UTC' }]
    expect(of({ windows: closed }, 2 * patience)).toBeUndefined()
    expect(of({ windows: closed }, 2 * patience, { phase: 'reversing' })).toBeDefined()
    expect(of({ windows: [{ cron: '* * * * *', duration: 2 * MINUTE, zone: 'UTC' }] }, 2 * patience)).toBeDefined()
  })
})

test('staged rollout invariants hold for any action sequence', async () => {
  const zones = { cap: 1, names: ['a', 'b', 'c'], of: [0, 1, 2, 0, 1] }
  const shapes: Statement<Plan>[] = [
    plan({ ...WAVES, zones, maxUnavailable: 2 }),
    plan({ ...WAVES, waves: [2, 5], soak: 0, analysis: 5_000, maxUnavailable: 3, zones: { ...zones, cap: 2 } }),
    plan({ canary: 2, soak: 3_000, previous: image('v1'), maxUnavailable: 3, zones }),
    plan({ strategy: 'at-once', maxUnavailable: 5, previous: image('v1') }),
  ]
  const at = fc.nat(4)
  const step = fc.oneof(
    {
      weight: 5,
      arbitrary: fc.record({
        do: fc.constant('grant' as const),
        at,
        down: fc.subarray([0, 1, 2, 3, 4], { maxLength: 1 }),
      }),
    },
    { weight: 5, arbitrary: fc.record({ do: fc.constant('release' as const), at, well: fc.boolean() }) },
    { weight: 2, arbitrary: fc.record({ do: fc.constantFrom('unwell' as const, 'already', 'write-off'), at }) },
    {
      weight: 2,
      arbitrary: fc.record({ do: fc.constantFrom('soaked' as const, 'promote', 'pause', 'resume', 'undo') }),
    },
  )
  await fc.assert(
    fc.property(fc.constantFrom(...shapes), fc.array(step, { maxLength: 60 }), (under, steps) => {
      let now = NOW as number
      let value = attempt(ran, { type: 'start', plan: under, now: NOW }) as LedgerValue
      for (const taken of steps) {
        now += 1_000
        const next = attempt(value, actionOf(taken, value, now as Millis))
        if (isRefusal(next)) continue
        expect(invariants(next)).toEqual([])
        expect(next.permits.length).toBeLessThanOrEqual(under.body.maxUnavailable)
        expect(crowdedZones(next, under.body)).toEqual([])
        if (taken.do === 'soaked') expect(now).toBeGreaterThanOrEqual(view(value).soakUntil)
        // A wave ends when its soak period is over or an operator runs `promote`. If the plan has no soak period or no
        // hosts remain, the wave ends as soon as its last host finishes.
        const left = under.body.roster.some(
          (_, at) => ![view(next).ok, view(next).failed, view(next).writtenOff].some(bits => hasBit(bits, at)),
        )
        if (left && view(next).wave > view(value).wave && taken.do !== 'soaked' && taken.do !== 'promote')
          expect(under.body.soak).toBe(0)
        if (view(value).phase === 'reversing')
          expect(['reversing', 'paused', 'rolled-back']).toContain(view(next).phase)
        for (let index = 0; index < 5; index++)
          if (hasBit(view(value).failed, index)) expect(hasBit(view(next).failed, index)).toBe(true)
        value = next
      }
    }),
    { numRuns: caseCount(600) },
  )
})

type Step =
  | { do: 'grant'; at: number; down: number[] }
  | { do: 'release'; at: number; well: boolean }
  | { do: 'unwell' | 'already' | 'write-off'; at: number }
  | { do: 'soaked' | 'promote' | 'pause' | 'resume' | 'undo' }

function actionOf(step: Step, value: LedgerValue, now: Millis): LedgerAction {
  switch (step.do) {
    case 'grant':
      return {
        type: 'grant',
        node: NODES[step.at]!,
        zone: 'liar',
        unavailable: step.down.map(n => ({ node: NODES[n]!, zone: 'liar' })),
        now,
      }
    case 'release': {
      const held = value.permits.find(permit => permit.node === NODES[step.at]!)
      const outcome = step.well ? 'ok' : 'rolledback'
      return { type: 'release', node: NODES[step.at]!, token: held?.token ?? 0, outcome, reason: '', now }
    }
    case 'already':
      return { type: 'already', node: NODES[step.at]!, generation: 1, image: image('v2'), now }
    case 'unwell':
      return { type: 'unwell', node: NODES[step.at]!, generation: 1, reason: '', now }
    case 'write-off':
      return { type: 'write-off', node: NODES[step.at]!, reason: '', now }
    case 'soaked':
      return { type: 'soaked', now }
    default:
      return { type: step.do, reason: '', now }
  }
}
