import { expect, test, vi } from 'vitest'
import { ps } from '../../../../cli/apps/status/ps.ts'
import { createPaint } from '../../../../cli/output/paint.ts'

test('lists a replica that has no host in the table, but not among the instances in the JSON output', async () => {
  const app = { app: 'db', group: 'web', target: { version: 'db:v1' }, hosts: [], assigned: 1 }
  const client = { call: async () => ({ apps: [app], unknown: [] }) }
  const show = vi.fn()
  await ps({ client, show, options: {}, paint: createPaint(false) } as never, undefined, {})
  const [json, text] = show.mock.calls[0]!
  expect(text()).toMatch(/db +web +- +- +unknown +no host runs 1 replica/)
  expect(json.instances).toEqual([])
})
