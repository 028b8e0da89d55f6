import { describe, expect, test } from 'vitest'
import {
  type Authority,
  approvalsMissing,
  assertDeployersUnderstood,
  assertMayOrder,
  assertMayRun,
  type Deployer,
  ENDORSEMENT,
  generateKeyPair,
  type KeyPair,
  type Manifest,
  ORDER,
  type Order,
  openOrder,
  openPlan,
  openStoredPlan,
  PLAN,
  type Plan,
  sign,
  withPolicy,
} from '../../../protocol/index.ts'
import { image, plan as operatorPlan } from '../../rollout/ledger/fixtures.ts'
import { manifestOf } from '../../support/manifest.ts'
import { fleet, NOW, nextPolicy, policy, refusal, thrown } from '../fleet.ts'

const operator = generateKeyPair()
const ci = generateKeyPair()
const other = generateKeyPair()
const grant: Deployer = { key: ci.publicKey, apps: ['shop', 'cart'], groups: ['web'], secrets: [] }
const staging: Deployer = { ...grant, groups: ['staging'], secrets: ['TOKEN'] }
const billing: Deployer = { key: other.publicKey, apps: ['billing'], groups: ['web'], secrets: [] }
const publishers = [operator.publicKey]
const world = fleet(operator, { publishers, deployers: [grant, staging, billing] })
const { authority } = world
const withDeployers = (deployers: Deployer[]): Authority =>
  withPolicy(authority, nextPolicy(world, world.first, [operator], [operator], { publishers, deployers }).bytes)

const planBy = (key: KeyPair, change: Partial<Plan> = {}) =>
  sign(PLAN, world.id, NOW, operatorPlan({ layer: 'shop', ...change }).body, [key])
const orderBy = (key: KeyPair, change: Partial<Order> = {}) =>
  sign(ORDER, world.id, NOW, { group: 'web', generation: 1, verb: 'abort', reason: '', ...change }, [key])
const release = (name: string, layer = name, ...secrets: string[]): Manifest =>
  manifestOf([], {
    format: 2,
    name,
    release: { layer, run: {}, select: {}, secrets: Object.fromEntries(secrets.map(each => [each, image(each)])) },
  })

describe("a deployer's plan", () => {
  test("needs only the deployer's signature, regardless of the operator threshold", () => {
    const strict = policy([operator, generateKeyPair()], { threshold: 2, deployers: [grant] })
    expect(approvalsMissing({ policy: strict }, planBy(ci))).toBe(0)
    expect(approvalsMissing({ policy: strict }, planBy(operator))).toBe(1)
  })

  test.each([{ layer: 'billing' }, { group: 'db' }])("rejects a deployer's plan with %o", change => {
    expect(thrown(() => openPlan(authority, planBy(ci, change).bytes))).toEqual(
      refusal('unauthorized', /may not deploy/),
    )
  })

  test("rejects a deployer's plan to update fleetd itself, even if the deployer was granted that layer", () => {
    const granted = withDeployers([{ ...grant, apps: ['shop', 'fleetd', 'agent'] }])
    expect(openPlan(granted, planBy(ci).bytes).body.layer).toBe('shop')
    expect(thrown(() => openPlan(granted, planBy(ci, { layer: 'agent' }).bytes))).toEqual(refusal('unauthorized'))
  })

  test("rejects a removed deployer's plan unless the plan is loaded from storage", () => {
    const { bytes, id } = planBy(ci)
    expect(openPlan(authority, bytes).id).toBe(id)
    expect(thrown(() => openPlan(withDeployers([]), bytes))).toEqual(refusal('unauthorized'))
    expect(openStoredPlan(withDeployers([]), bytes).id).toBe(id)
  })
})

describe('a rollout order signed by a deployer', () => {
  test.each(['pause', 'resume', 'promote', 'abort', 'undo'] as const)(
    'a deployer may %s only rollouts of its own app',
    verb => {
      const order = openOrder(authority, orderBy(ci, { verb }).bytes)
      expect(() => assertMayOrder(authority, order, 'shop')).not.toThrow()
      for (const layer of ['billing', undefined])
        expect(thrown(() => assertMayOrder(authority, order, layer))).toEqual(refusal('unauthorized'))
    },
  )

  test.each([{ verb: 'write-off' }, { verb: 'readmit' }, { group: 'db' }] as const)(
    'rejects a rollout command signed by a deployer if it contains %o',
    change => {
      expect(thrown(() => openOrder(authority, orderBy(ci, change).bytes))).toEqual(refusal('unauthorized'))
    },
  )
})

describe('release authorisation on a host', () => {
  const run =
    (manifest: Manifest, endorser?: KeyPair, planner?: KeyPair, group = 'web', by = authority) =>
    (): void =>
      assertMayRun(by, {
        manifest,
        layer: 'shop',
        group,
        endorsement: endorser && sign(ENDORSEMENT, world.id, NOW, { image: image('v2') }, [endorser]).bytes,
        plan: planner && planBy(planner, { group }),
      })

  test.each([
    ["a deployer's release of its app", run(release('shop'), ci, ci)],
    ['a secret in the group where it is granted', run(release('shop', 'shop', 'TOKEN'), ci, ci, 'staging')],
    [
      "a deployer's rollback to an operator's release with any secret",
      run(release('shop', 'shop', 'ROOT'), operator, ci),
    ],
    ["a deployer's release that an operator rolls out in another group", run(release('shop'), ci, operator, 'db')],
    ['a pushed image that an operator rolls out', run(manifestOf([]), undefined, operator)],
    ['a release deployed before its deployer was removed', run(release('shop'), ci, ci, 'web', withDeployers([]))],
  ])('allows a host to run %s', (_, attempt) => expect(attempt).not.toThrow())

  test.each([
    ["an operator's image of another app", run(manifestOf([], { name: 'billing' }), operator, ci)],
    ["another deployer's release", run(release('billing'), other, ci)],
    ["an operator's release for another layer", run(release('shop', 'cart'), operator, ci)],
    ["a deployer's release in another layer, also without a plan", run(release('cart'), ci)],
    ['a release in another group', run(release('shop'), ci, ci, 'db')],
    ['a secret that is not granted, also without a plan', run(release('shop', 'shop', 'ROOT'), ci)],
    ['a secret that is granted in another group', run(release('shop', 'shop', 'TOKEN'), ci, ci)],
    [
      'a secret that was taken out of the grant',
      run(release('shop', 'shop', 'TOKEN'), ci, ci, 'staging', withDeployers([{ ...staging, secrets: [] }])),
    ],
    ["a deployer's image that is not a release", run(manifestOf([]), ci, operator)],
    ['an unsigned release', run(release('shop'))],
    ["an unsigned image in a deployer's plan", run(manifestOf([]), undefined, ci)],
  ])('refuses to run %s', (_, attempt) => expect(thrown(attempt)).toEqual(refusal('unauthorized', /may not run/)))
})

describe('changing deployer grants while some members run a fleetd without deployer support', () => {
  const members = [
    { name: 'new', status: 'alive', features: ['releases'] },
    { name: 'old', status: 'failed' },
    { name: 'gone', status: 'left' },
  ]
  const change = (deployers: Deployer[]) => (): void =>
    assertDeployersUnderstood(authority.policy, { ...authority.policy, deployers }, members)

  test("refuses to extend a deployer's permissions, and names the members whose fleetd is too old", () => {
    expect(thrown(change([{ ...grant, secrets: ['TOKEN'] }]))).toEqual(refusal('refused', /fleetd on old is too old/))
  })

  test('allows removing a deployer while a member runs a fleetd without deployer support', () =>
    expect(change([billing])).not.toThrow())
})
