import { expect, onTestFinished, test, vi } from 'vitest'
import { Quorum } from '../../../../daemon/ledger/client/quorum.ts'
import { genesis } from '../../../../rollout/index.ts'
import { NODES } from '../../../rollout/ledger/fixtures.ts'

test.each([
  ['a host without a permit', 2_000, NODES[4]],
  ['one of 20 permit holders', 10_000, NODES[3]],
])('%s reads from all voters if the one it asked first is silent for %i ms', async (_, waitMs, holder) => {
  vi.useFakeTimers()
  onTestFinished(() => void vi.useRealTimers())
  const value = { ...genesis('web', NODES.slice(0, 3)), format: 3, permits: Array(20).fill({ node: holder }) }
  const view = { value, epoch: () => ({ first: value }) }
  const deps = {
    network: { self: NODES[3], routeTo() {} },
    members: { isAlive: () => true },
    forward: () => new Promise(() => {}),
  }
  const quorum = new Quorum(view as never, {} as never, deps as never)
  const readFromAll = vi.spyOn(quorum, 'read').mockResolvedValue(value)
  const result = quorum.readNearby(new AbortController().signal)
  await vi.advanceTimersByTimeAsync(waitMs - 1)
  expect(readFromAll).not.toHaveBeenCalled()
  await vi.advanceTimersByTimeAsync(1)
  expect(await result).toBe(value)
})
