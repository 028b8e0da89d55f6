import { expect, test, vi } from 'vitest'
import { createReleaseLayers } from '../../../../daemon/rollout/index.ts'
import { knownPlans, NODES } from '../../../rollout/ledger/fixtures.ts'
import { labels } from '../../../rollout/ledger/formats.ts'
import { group, placedOn } from '../../../rollout/ledger/group.ts'
import { quiet } from '../../network/support.ts'

test("a host that is assigned a replica creates the app's layer even if the release does not select it", async () => {
  const node = NODES[0]!
  const create = vi.fn(async () => undefined)
  const context = { network: { self: node }, labels: () => ({ tags: { rack: 'a' } }), log: quiet }
  const layers = createReleaseLayers(context as never, {
    peers: { manifest: async () => ({ release: { layer: 'app', select: { rack: 'b' } } }) as never },
    acceptsReleases: true,
    hasAgent: false,
    has: () => false,
    create,
  })
  const ledger = { value: group().roll('v1', placedOn(node)).value, plans: knownPlans, host: labels }
  layers.observe({ all: [ledger], of: () => ledger })
  await vi.waitFor(() => expect(create).toHaveBeenCalledWith('app'), 20_000).finally(layers.stop)
})
