import { expect, onTestFinished, test, vi } from 'vitest'
import { createNodeOrders } from '../../../../daemon/rollout/operator/node-orders.ts'
import { type Millis, NODE_ORDER, type NodeOrder, sign } from '../../../../protocol/index.ts'
import { at, fleet, NOW, node } from '../../../protocol/fleet.ts'

test('a node that lost its list of executed orders rejects orders signed before the loss', async () => {
  const home = fleet()
  const self = node(home).id
  const files = new Map<string, Uint8Array>()
  const undrain = vi.fn()
  onTestFinished(() => void vi.useRealTimers())
  function start(now: Millis, isLost: boolean) {
    vi.setSystemTime(now)
    const context = {
      network: { self, serve: vi.fn() },
      trust: { demand: () => home.authority },
      dataDir: {
        readFile: async (name: string) => files.get(name),
        writeDurably: async (name: string, bytes: Uint8Array) => void files.set(name, bytes),
        damage: { hasLost: () => isLost },
      },
      audit: { note: vi.fn() },
    }
    const drains = { undrain, report: vi.fn(), failure: vi.fn() }
    return createNodeOrders(
      context as never,
      { report: vi.fn() } as never,
      drains as never,
      { report: vi.fn() } as never,
    )
  }
  await start(at(100), true)
  const orders = await start(at(200), false)
  const body: NodeOrder = { node: self, layer: null, act: 'undrain', until: NOW, reason: '' }
  const give = (signedAt: Millis) =>
    orders.give(sign(NODE_ORDER, home.id, signedAt, body, [home.operator]).bytes, new AbortController().signal)
  await expect(give(at(99))).rejects.toThrow('lost its list of executed commands')
  await give(at(101))
  expect(undrain).toHaveBeenCalledOnce()
})
