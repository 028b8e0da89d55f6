import { expect, test } from 'vitest'
import { logHandlers } from '../../../../daemon/api/routes/logs.ts'
import { knownPlans, NODES, NOW, plan } from '../../../rollout/ledger/fixtures.ts'
import { applied, ledgerWith } from '../../../rollout/ledger/formats.ts'

/**
 * Returns the hosts that a log query reads during an app's first deploy. Host n0 already reports the app, n1 holds a
 * permit to install it, and n2 is still waiting.
 */
function hostsFor(query: object) {
  const started = applied(ledgerWith({}, 'per-app'), { type: 'start', plan: plan({ maxUnavailable: 3 }), now: NOW })
  const value = applied(started, { type: 'grant', node: NODES[1]!, zone: 'z', app: 'app', unavailable: [], now: NOW })
  const members = NODES.slice(0, 3).map((id, at) => ({
    id,
    name: `n${at}`,
    group: 'web',
    status: 'alive',
    layers: at === 0 ? [{ layer: 'app' }] : [],
  }))
  const handlers = logHandlers({
    cluster: { trust: { demand() {} }, members: () => ({ members: () => members }) },
    host: { logs: { search: async () => [], stream: ({ hosts }) => hosts().map(({ name }) => name) } },
    rollouts: {
      groups: { known: () => value },
      plans: { get: knownPlans },
      appPeers: { manifest: async () => undefined },
    },
  } as never)
  const request = { params: { group: 'web', app: 'app' }, query }
  return handlers['GET /v1/logs/:group/:app'](request as never, () => {}, new AbortController().signal)
}

test('includes logs from a host that is still installing the app', async () => {
  expect(await hostsFor({})).toEqual(['n0', 'n1'])
})

test("can follow a specific host's logs before the rollout has reached that host", async () => {
  expect(await hostsFor({ node: 'n2', follow: 'true' })).toEqual(['n2'])
})
