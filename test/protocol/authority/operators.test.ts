import { describe, expect, it } from 'vitest'
import {
  type Authority,
  approvalsMissing,
  cosign,
  type Digest,
  generateKeyPair,
  type KeyPair,
  NO_GATES,
  type NodeId,
  ORDER,
  openOrder,
  openPlan,
  openSentPlan,
  openStoredPlan,
  PLAN,
  type Plan,
  sign,
  withPolicy,
} from '../../../protocol/index.ts'
import { at, fleet, HOUR, keys, NOW, nextPolicy, node, refusal, thrown } from '../fleet.ts'

const unauthorized = (message?: RegExp): object => refusal('unauthorized', message)

describe('plans and orders', () => {
  const plan = (roster: NodeId[]): Plan => ({
    ...NO_GATES,
    group: 'web',
    generation: 1,
    layer: 'app',
    image: 'a'.repeat(64) as Digest,
    version: 'app:1',
    previous: null,
    roster,
    strategy: 'rolling',
    canary: 0,
    maxUnavailable: 1,
    minHealthy: 1000,
    deadline: 60_000,
    maxFailed: 1,
    notAfter: at(HOUR),
    force: false,
    reason: '',
  })

  it('accepts plans and rollout commands only if a current operator signed them', () => {
    const operator = generateKeyPair()
    const successor = generateKeyPair()
    const home = fleet(operator)
    const member = node(home)
    const rotated = withPolicy(home.authority, nextPolicy(home, home.first, [successor], [operator, successor]).bytes)
    const planBy = (key: KeyPair): Uint8Array => sign(PLAN, home.id, NOW, plan([member.id]), [key]).bytes
    const orderBy = (key: KeyPair): Uint8Array =>
      sign(ORDER, home.id, NOW, { group: 'web', generation: 1, verb: 'pause', reason: '' }, [key]).bytes
    expect(openPlan(home.authority, planBy(operator)).body.group).toBe('web')
    expect(openOrder(home.authority, orderBy(operator)).body.verb).toBe('pause')
    expect(openPlan(rotated, planBy(successor))).toBeDefined()
    for (const [authority, key] of [
      [home.authority, member.key],
      [home.authority, member.inviteKey],
      [home.authority, successor],
      [rotated, operator],
    ] as [Authority, KeyPair][]) {
      expect(thrown(() => openPlan(authority, planBy(key)))).toEqual(unauthorized(/not signed by an operator/))
      expect(thrown(() => openOrder(authority, orderBy(key)))).toEqual(unauthorized(/not signed by an operator/))
    }
  })

  it("requires a plan to meet the policy's signature threshold", () => {
    const [one, two, three, stranger] = keys(4) as [KeyPair, KeyPair, KeyPair, KeyPair]
    const home = fleet(one)
    const shared = nextPolicy(home, home.first, [one, two, three], [one, two], { threshold: 2 })
    const authority = withPolicy(home.authority, shared.bytes)
    const member = node(home)
    const signedBy = (...by: KeyPair[]) => sign(PLAN, home.id, NOW, plan([member.id]), by)
    for (const by of [[one], [one, stranger], [two]])
      expect(thrown(() => openPlan(authority, signedBy(...by).bytes))).toEqual(
        unauthorized(/plan 1 for group web has 1 of the 2 operators' signatures that policy 2 requires/),
      )
    expect(thrown(() => openPlan(authority, signedBy(stranger).bytes))).toEqual(
      unauthorized(/not signed by an operator/),
    )
    expect(approvalsMissing(authority, signedBy(three))).toBe(1)
    const approved = cosign(PLAN, signedBy(three), one)
    expect(approvalsMissing(authority, approved)).toBe(0)
    expect(openPlan(authority, approved.bytes).id).toBe(signedBy(three).id)
    expect(openPlan(home.authority, signedBy(one).bytes)).toBeDefined()
  })

  it('loads a stored plan that was signed under an earlier policy', () => {
    const [operator, successor, stranger] = keys(3) as [KeyPair, KeyPair, KeyPair]
    const home = fleet(operator)
    const rotated = withPolicy(home.authority, nextPolicy(home, home.first, [successor], [operator, successor]).bytes)
    const signedBy = (key: KeyPair) => sign(PLAN, home.id, NOW, plan([node(home).id]), [key]).bytes
    expect(openStoredPlan(rotated, signedBy(operator)).body.group).toBe('web')
    expect(thrown(() => openStoredPlan(rotated, signedBy(stranger)))).toEqual(
      unauthorized(/any current or former policy/),
    )
    for (const isInLedger of [true, false]) {
      const sent = () => openSentPlan(rotated, signedBy(operator), () => isInLedger)
      if (isInLedger) expect(sent().body.group).toBe('web')
      else expect(thrown(sent)).toEqual(unauthorized(/not signed by an operator/))
    }
  })

  it('rejects a plan with inconsistent or out-of-range settings', () => {
    const home = fleet()
    const [a, b] = [node(home).id, node(home).id]
    const signed = (change: Partial<Plan>): Uint8Array =>
      sign(PLAN, home.id, NOW, { ...plan([a, b]), ...change }, [home.operator]).bytes
    expect(openPlan(home.authority, signed({ strategy: 'canary', canary: 1 }))).toBeDefined()
    for (const change of [
      { roster: [a, a] },
      { roster: [] },
      { strategy: 'canary' as const, canary: 0 },
      { strategy: 'rolling' as const, canary: 1 },
      { strategy: 'canary' as const, canary: 3 },
      { maxUnavailable: 0 },
      { generation: 0 },
      { maxFailed: 0 },
      { deadline: 0 },
    ])
      expect(thrown(() => openPlan(home.authority, signed(change)))).toEqual(refusal('corrupt'))
  })
})
