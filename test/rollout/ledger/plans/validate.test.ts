import * as fc from 'fast-check'
import { describe, expect, test } from 'vitest'
import { budgetOf, type Plan, type Policy, type Statement } from '../../../../protocol/index.ts'
import { type LedgerValue, overPolicy, validatePlan } from '../../../../rollout/index.ts'
import { FLEET, later, NODES, NOW, plan } from '../fixtures.ts'
import { applied, ledgerWith } from '../formats.ts'

const policy = (maxUnavailable?: number | string): Policy => ({
  version: 3,
  previous: null,
  operators: [FLEET.operator.publicKey],
  threshold: 1,
  publishers: [],
  groups: {
    web: { genesisVoters: NODES.slice(0, 1), ...(maxUnavailable === undefined ? {} : { maxUnavailable }) },
    '*': { genesisVoters: NODES.slice(0, 1), maxUnavailable: 1 },
  },
  nonce: 0,
})
const members = NODES.map((id, at) => ({ id, name: `n${at}`, group: at < 6 ? 'web' : 'db' }))
const fresh = ledgerWith()
const started = applied(fresh, { type: 'start', plan: plan(), now: NOW })
const aborted = applied(started, { type: 'abort', reason: '', now: NOW })
const second = plan({ generation: 2 })
const later2 = applied(applied(aborted, { type: 'start', plan: second, now: NOW }), {
  type: 'abort',
  reason: '',
  now: NOW,
})

const judge = (p: Statement<Plan>, value: LedgerValue | undefined, budget?: number | string, now = NOW) =>
  validatePlan(p, { now, policy: policy(budget), members, value })?.refused

describe('signed plan validation', () => {
  test('accepts a valid plan whether or not the node knows the state of the ledger', () => {
    expect(judge(plan(), fresh)).toBeUndefined()
    expect(judge(plan(), undefined)).toBeUndefined()
  })

  test.each<[string, Statement<Plan>, LedgerValue, number]>([
    ['expired', plan({ notAfter: later(-1) }), fresh, 0],
    ['replayed', plan(), aborted, 0],
    ['replayed', plan(), later2, 0],
    ['stale', plan({ reason: 'another of the same number' }), later2, 0],
    ['stale', plan({ generation: 2, reason: 'another' }), later2, 0],
    ['wrong-group', plan({ roster: [NODES[0]!, NODES[6]!] }), fresh, 0],
    ['over-budget', plan({ maxUnavailable: 3 }), fresh, 2],
  ])('rejects an invalid plan with the code %s', (refused, p, value, budget) => {
    const found = validatePlan(p, { now: NOW, policy: policy(budget === 0 ? undefined : budget), members, value })
    expect(found?.refused).toBe(refused)
    expect(found?.reason).toMatch(/(plan|generation) [12] /)
  })

  test('rejects a plan whose signatures no longer satisfy the policy, unless it has started', () => {
    const changed = { ...policy(), operators: [...policy().operators, 'b' as never], threshold: 2 }
    const judged = (value: LedgerValue) => validatePlan(plan(), { now: NOW, policy: changed, members, value })?.refused
    expect(judged(fresh)).toBe('unsigned')
    // A plan that has started stays valid, because rejecting it would leave the rollout half finished.
    expect(judged(started)).toBeUndefined()
  })

  test('accepts the active plan even if it has expired or exceeds the budget', () => {
    expect(judge(plan(), started, 1, later(30 * 86_400_000))).toBeUndefined()
  })
})

test('a percentage budget is relative to the member count or the roster size, whichever is larger', () => {
  expect(judge(plan({ maxUnavailable: 3 }), fresh, '50%')).toBeUndefined() // 50% of six members
  expect(judge(plan({ maxUnavailable: 4 }), fresh, '50%')).toBe('over-budget')
  // With no known members, the budget is 50% of the five hosts in the roster.
  expect(overPolicy(plan({ maxUnavailable: 2 }).body, { policy: policy('50%'), members: [] })).toBeUndefined()
  expect(overPolicy(plan({ maxUnavailable: 3 }).body, { policy: policy('50%'), members: [] })?.refused).toBe(
    'over-budget',
  )
})

test("rejects a plan if and only if maxUnavailable exceeds the policy's budget", async () => {
  await fc.assert(
    fc.property(fc.integer({ min: 1, max: 5 }), fc.integer({ min: 1, max: 5 }), (wanted, allowed) => {
      expect(judge(plan({ maxUnavailable: wanted }), fresh, allowed) === 'over-budget').toBe(wanted > allowed)
    }),
  )
  expect(budgetOf(policy('1%'), 'web', 6)).toBe(1)
  expect(budgetOf(policy(), 'web', 6)).toBeUndefined()
  expect(budgetOf(policy(), 'db', 6)).toBe(1)
})

test("a key for one stack may not give its deploy another stack's name", () => {
  const grant = { key: FLEET.operator.publicKey, stack: 'shop-eu', groups: ['web'], secrets: [], except: [], hosts: [] }
  const withKey = { ...policy(), operators: [], stackDeployers: [grant] } as unknown as Policy
  const verdicts = ['shop-eu', 'shop'].map(name => {
    const stack = { name, first: 1, plans: 1, after: { healthy: [], started: [] } }
    return validatePlan(plan({ layer: 'shop-eu-web', stack }), { now: NOW, policy: withKey, members, value: undefined })
  })
  expect(verdicts).toMatchObject([undefined, { refused: 'unsigned' }])
})
