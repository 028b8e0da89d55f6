import { expect, test } from 'vitest'
import { orderOf } from '../../../../cli/apps/stack/order.ts'
import type { AppView } from '../../../../protocol/index.ts'

const app = (name: string, stack: object) => ({ app: name, stack: { name: 'shop', ...stack } }) as AppView
const needs = (name: string, healthy: string[] = [], started: string[] = []) =>
  app(name, { dependsOn: { healthy, started } })
const APPS = [needs('db'), needs('api', ['db']), needs('web', [], ['api'])]

function waits(apps: AppView[], changing: string[], direction: 'up' | 'down') {
  const awaitedBy = orderOf(apps, changing, direction)
  return Object.fromEntries(changing.map(name => [name, Object.fromEntries(awaitedBy(name))]))
}

test('apps start after what they depend on, and stop before it', () => {
  const all = ['db', 'api', 'web']
  expect(waits(APPS, all, 'up')).toEqual({ db: {}, api: { db: 'healthy' }, web: { api: 'started' } })
  expect(waits(APPS, all, 'down')).toEqual({ db: { api: 'healthy' }, api: { web: 'healthy' }, web: {} })
})

test('an app that does not change passes its dependencies on', () => {
  expect(waits(APPS, ['db', 'web'], 'up')).toEqual({ db: {}, web: { db: 'healthy' } })
  expect(waits(APPS, ['db', 'web'], 'down')).toEqual({ db: { web: 'healthy' }, web: {} })
})

test('without a list of dependencies, the order of the last deploy is used', () => {
  const changed = (name: string, generation: number, healthy: number[]) =>
    app(name, { lastChange: { generation, after: { healthy, started: [] } } })
  expect(waits([changed('db', 1, []), changed('web', 2, [1])], ['db', 'web'], 'up')).toEqual({
    db: {},
    web: { db: 'healthy' },
  })
})
