import { expect, test } from 'vitest'
import { PlanSnapshots } from '../../../../daemon/data/plans/snapshots.ts'

test('before a preDeploy, each host whose app of the stack takes snapshots is asked for one', async () => {
  const members = Object.entries({
    reported: { layer: 'shop-files', snapshots: {} },
    'not-reported-yet': { layer: 'shop-db' },
    'no-snapshots': { layer: 'shop-cache' },
    'other-stack': { layer: 'blog-db', snapshots: {} },
  }).map(([id, layer]) => ({ id, status: 'alive', layers: [layer] }))
  const asked: string[] = []
  const parts = {
    peers: { serve() {}, members: () => members, ask: async (node: string) => asked.push(node) },
    context: {
      host: { manifestOf: () => ({ release: { run: { stack: 'shop' } } }) },
      ledger: {
        activePlan: async () => ({ body: { layer: 'shop-web', generation: 2 } }),
        target: async (app: string) => ({ release: { run: app.endsWith('-db') ? { data: {} } : {} } }),
      },
    },
  }
  await new PlanSnapshots(parts as never).beforePreDeploy('shop-web', 2, new AbortController().signal)
  expect(asked).toEqual(['reported', 'not-reported-yet'])
})
