import { expect, test } from 'vitest'
import {
  delegateOf,
  haveDifferentDeployers,
  type OwnUserCause,
  ownUserCause,
  type UserRequest,
} from '../../../../daemon/rollout/apps/user-choice.ts'
import { type Deployer, generateKeyPair, type Policy } from '../../../../protocol/index.ts'

const BLOG = { layer: 'blog', group: 'web' }
const grant: Deployer = { key: generateKeyPair().publicKey, apps: ['blog', 'worker'], groups: ['web'], secrets: [] }
const deployer = delegateOf([grant], BLOG)
const granted = (more: Partial<Deployer>) => delegateOf([grant, { ...grant, users: ['postgres'], ...more }], BLOG)
const UNNAMED = { user: 'nobody', isDefault: true }

test.each<[string, Partial<UserRequest>, OwnUserCause | undefined]>([
  ['a deployer names an account', { deployer }, 'not-granted'],
  ['a deployer names a number', { deployer, user: '999' }, 'not-granted'],
  ['a deployer names no user', { deployer, ...UNNAMED }, 'not-granted'],
  ['a deployer asks again for a user that it was denied', { deployer, runsAs: 'own' }, 'not-granted'],
  ["a deployer keeps the app's user", { deployer, runsAs: 'asked' }, undefined],
  ['a deployer keeps a user that another app has', { deployer, runsAs: 'asked', exposed: ['db'] }, 'shared'],
  ['a deployer names a granted user', { deployer: granted({}), exposed: ['db'] }, undefined],
  ['a deployer adds a group to a granted user', { deployer: granted({}), user: 'postgres:adm' }, 'not-granted'],
  ['the user is granted for another app', { deployer: granted({ apps: ['db'] }) }, 'not-granted'],
  ['the user is granted in another group', { deployer: granted({ groups: ['staging'] }) }, 'not-granted'],
  ['an operator names a shared user', { exposed: ['db'] }, undefined],
  ['an operator names no user', UNNAMED, undefined],
  ["an operator names no user, beside a deployer's app", { ...UNNAMED, exposed: ['db'] }, 'shared'],
  ["an operator's app has the default user already", { ...UNNAMED, runsAs: 'asked', exposed: ['db'] }, undefined],
  ["an operator's app has its own user already", { ...UNNAMED, runsAs: 'own' }, 'kept'],
])('decides whether an app gets its own user when %s', (_title, request, cause) => {
  const usual = { user: 'postgres', isDefault: false, deployer: undefined, runsAs: 'other', exposed: [] } as const
  expect(ownUserCause({ ...usual, ...request })).toBe(cause)
})

test('two apps have different deployers if a key may deploy only one of them in the group', () => {
  const differ = (layer: string, other: string, group = 'web') =>
    haveDifferentDeployers({ deployers: [grant] } as Policy, { layer, group }, other)
  expect([differ('blog', 'db'), differ('db', 'blog')]).toEqual([true, true])
  expect([differ('blog', 'worker'), differ('db', 'cache'), differ('blog', 'db', 'data')]).toEqual([false, false, false])
})
