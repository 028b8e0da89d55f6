import { expect, test } from 'vitest'
import { openUsedOrders } from '../../../../daemon/rollout/jobs/used-orders.ts'
import { millis, sha256 } from '../../../../protocol/index.ts'

const order = (clock: number) => ({ id: sha256(Buffer.from(`${clock}`)), clock: millis(clock) })

function disk() {
  const files = new Map<string, Uint8Array>()
  return {
    readFile: async (name: string) => files.get(name),
    writeDurably: async (name: string, bytes: Uint8Array) => void files.set(name, bytes),
  }
}

test('rejects a replayed run request even after its ID is evicted from the replay history', async () => {
  const use = await openUsedOrders(disk() as never, () => millis(0))
  for (let clock = 1; clock <= 1_026; clock++) await use(order(clock))
  for (const clock of [1, 2, 3, 1_026]) await expect(use(order(clock))).rejects.toMatchObject({ code: 'refused' })
})

test('after losing its replay history, a host rejects run requests signed before the loss', async () => {
  const store = disk()
  await openUsedOrders({ ...store, damage: { hasLost: () => true } } as never, () => millis(100))
  const use = await openUsedOrders(store as never, () => millis(200))
  await expect(use(order(99))).rejects.toThrow('sign it again')
  await use(order(101))
})
