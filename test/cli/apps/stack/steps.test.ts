import { describe, expect, test } from 'vitest'
import { awaitedAmong, inOrder, writesData } from '../../../../cli/apps/stack/steps.ts'

const graphOf = (apps: Record<string, object>) =>
  new Map(Object.entries(apps).map(([app, after]) => [app, new Map(Object.entries(after))])) as never

describe('what a changed service waits for', () => {
  const graph = graphOf({ worker: { api: 'started', cache: 'started' }, api: { db: 'healthy' }, db: {}, cache: {} })
  const awaited = (...changing: string[]) => Object.fromEntries(awaitedAmong(graph, new Set(changing), 'worker'))

  test('is its own dependencies if they change too', () => {
    expect(awaited('worker', 'api', 'db')).toEqual({ api: 'started' })
  })

  test('includes what lies behind a service that does not change', () => {
    expect(awaited('worker', 'db', 'cache')).toEqual({ db: 'healthy', cache: 'started' })
  })

  test('has the stricter condition if it is reached in two ways', () => {
    for (const worker of [
      { db: 'started', api: 'started' },
      { db: 'healthy', api: 'started' },
    ]) {
      const both = graphOf({ worker, api: { db: worker.db === 'started' ? 'healthy' : 'started' } })
      expect(awaitedAmong(both, new Set(['worker', 'db']), 'worker').get('db')).toBe('healthy')
    }
  })
})

test('steps are sorted after their dependencies, which they name by position', () => {
  const graph = graphOf({
    web: { migrate: 'healthy', cache: 'started', gone: 'healthy' },
    migrate: { db: 'healthy' },
    cache: {},
    db: {},
  })
  const steps = [...graph].map(([layer, after]) => ({ rollout: { layer }, after, keep: false })) as never
  expect(inOrder(steps).map(({ rollout, positions }) => [rollout.layer, positions])).toEqual([
    ['db', { healthy: [], started: [] }],
    ['migrate', { healthy: [0], started: [] }],
    ['cache', { healthy: [], started: [] }],
    ['web', { healthy: [1], started: [2] }],
  ])
})

const REPORTED = { data: { hosts: ['a'] } }
const SEEDED = { files: [{ source: 'config', target: '/config', volume: 'config' }] }

test.each([
  ['a named volume', { volumes: ['data:/data'] }, undefined, true],
  ['a writable path of the host', { volumes: ['/srv/data:/data'] }, undefined, true],
  ["files in an image's VOLUME", {}, REPORTED, true],
  ['files that it wrote beside those of the project', SEEDED, REPORTED, true],
  ['only the files of the project', SEEDED, undefined, false],
  ["another app's files in a volume that it only reads", { volumes: ['uploads:/srv:ro'] }, REPORTED, false],
  ['an anonymous volume', { volumes: ['/cache'] }, undefined, false],
  ["the engine's socket", { volumes: ['/var/run/docker.sock:/var/run/docker.sock'] }, undefined, false],
  ['only hidden caches', {}, { data: { hosts: ['a'], hidden: true } }, false],
])('an app with %s keeps its release when another fails: %j, %j, %s', (_, run, app, keeps) => {
  expect(writesData({ run }, app as never)).toBe(keeps)
})
