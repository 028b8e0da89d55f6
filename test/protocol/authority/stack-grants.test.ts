import { describe, expect, test } from 'vitest'
import {
  assertNotClaimed,
  assertPolicyUnderstood,
  covers,
  generateKeyPair,
  grantsOf,
  type NamedApp,
  type StackDeployer,
  splitSecretName,
  storedSecretName,
  type Use,
  withExceptions,
} from '../../../protocol/index.ts'
import { keys, policy } from '../fleet.ts'

const [key, other] = [generateKeyPair().publicKey, generateKeyPair().publicKey]
const SHOP: StackDeployer = { key, stack: 'shop', groups: ['prod'], secrets: ['SMTP'], except: [], hosts: [] }
const policyWith = (...stackDeployers: StackDeployer[]) => policy(keys(1), { stackDeployers })
const allows = (grant: StackDeployer, use: Use): boolean => covers(grantsOf(policyWith(grant), [grant.key])[0]!, use)
const inStack = (stack: string | null, ...apps: string[]): NamedApp[] => apps.map(app => ({ app, stack }))

test.each<[boolean, Use]>([
  [true, { app: 'shop-web', layer: 'shop-web', group: 'prod', stack: 'shop' }],
  [true, { secrets: ['SMTP', storedSecretName('DB', 'shop')] }],
  [false, { layer: 'shop' }],
  [false, { layer: 'shopping-web' }],
  [false, { layer: 'shop-web', group: 'staging' }],
  [false, { app: 'blog-web', layer: 'shop-web' }],
  [false, { layer: 'shop-eu-web', stack: 'shop-eu' }],
  [false, { layer: 'shop-admin', stack: null }],
  [false, { secrets: ['DB'] }],
  [false, { secrets: [storedSecretName('DB', 'shop-eu')] }],
])('the grant for stack shop answers %s for %j', (isCovered, use) => {
  expect(allows(SHOP, use)).toBe(isCovered)
})

test.each([
  ['shop', 'eu_SECRET_DB'],
  ['shop-eu', 'DB'],
  ['a--b', '_SECRET_'],
])('the stored name of a secret of stack %s called %s splits in one way', (stack, name) => {
  expect(splitSecretName(storedSecretName(name, stack))).toEqual({ stack, name })
})

describe('exceptions', () => {
  const NAMES = ['shop-web', 'shop-admin', 'shop-eu-web', 'shop-eu-db', 'shop-new']
  const claimed = (grant: StackDeployer): string[] => NAMES.filter(layer => allows(grant, { layer }))

  test('a grant leaves out existing foreign apps, and the future apps of their stacks', () => {
    const apps = [...inStack('shop', 'shop-web'), ...inStack(null, 'shop-admin'), ...inStack('shop-eu', 'shop-eu-web')]
    expect(claimed(withExceptions(SHOP, apps, {}))).toEqual(['shop-web', 'shop-new'])
  })

  test("a grant leaves out what other keys were granted, unless that is the stack's own app", () => {
    const deployers = [{ key: other, apps: ['shop-admin', 'shop-web'], groups: ['prod'], secrets: [] }]
    const stackDeployers = [{ ...SHOP, key: other, stack: 'shop-eu' }]
    const grant = withExceptions(SHOP, inStack('shop', 'shop-web'), { deployers, stackDeployers })
    expect(claimed(grant)).toEqual(['shop-web', 'shop-new'])
  })

  test('the service eu-web of shop stays with shop when shop-eu is granted', () => {
    const [apps, eu] = [inStack('shop', 'shop-eu-web'), { ...SHOP, key: other, stack: 'shop-eu' }]
    const both = { stackDeployers: [SHOP, eu] }
    expect(claimed(withExceptions(SHOP, apps, both))).toEqual(['shop-web', 'shop-admin', 'shop-eu-web', 'shop-new'])
    expect(claimed(withExceptions(eu, apps, both))).toEqual(['shop-eu-db'])
  })

  test.each<[NamedApp, string]>([
    [{ app: 'shop-admin', stack: null }, "--except 'shop-admin'"],
    [{ app: 'shop-eu-web', stack: 'shop-eu' }, "--except 'shop-eu-*'"],
    [{ app: 'shop', stack: 'shop' }, 'would share its private network'],
  ])('refuses the foreign app %j', (app, remedy) => {
    expect(() => assertNotClaimed([SHOP], app, 'deploy')).toThrow(remedy)
  })
})

test('an old member holds up a new grant for a stack, but not an exception or a removal', () => {
  const members = [{ name: 'old', status: 'alive', features: ['releases'] }]
  expect(() => assertPolicyUnderstood(policyWith(), policyWith(SHOP), members)).toThrow('fleetd on old is too old')
  for (const next of [policyWith({ ...SHOP, except: ['shop-admin'] }), policyWith()])
    assertPolicyUnderstood(policyWith(SHOP), next, members)
})
