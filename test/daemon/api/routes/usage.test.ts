import { expect, test, vi } from 'vitest'
import { usageHandlers } from '../../../../daemon/api/routes/usage.ts'
import { FEATURES, MAX_USAGE_HOSTS } from '../../../../protocol/index.ts'

const members = Array.from({ length: 1_000 }, (_, at) => ({
  id: `id${at}`,
  name: `n${at}`,
  group: at < 990 ? 'web' : 'db',
  status: at === 999 ? 'left' : 'alive',
  features: FEATURES,
  layers: [{ layer: at % 100 === 0 ? 'shop-db' : 'blog' }],
}))

test.each([
  [{}, MAX_USAGE_HOSTS.current, 999],
  [{ history: 'true' }, MAX_USAGE_HOSTS.withHistory, 999],
  [{ group: 'db' }, 9, 9],
  [{ app: 'shop-db' }, 10, 10],
  [{ stack: 'shop' }, 10, 10],
])('asks only a bounded number of the hosts that match %j', async (query, asked, matching) => {
  const ask = vi.fn(async () => ({ apps: [{}] }))
  const cluster = { trust: { demand() {} }, members: () => ({ members: () => members }) }
  const handlers = usageHandlers({ cluster, host: { usage: { ask } } } as never)
  const { hosts, omitted } = await handlers['GET /v1/usage']({ query } as never, new AbortController().signal)
  expect([ask.mock.calls.length, hosts.length, omitted]).toEqual([asked, asked, matching - asked])
})
