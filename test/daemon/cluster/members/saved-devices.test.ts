import { expect, onTestFinished, test, vi } from 'vitest'
import { createStores } from '../../../../daemon/base/state/stores.ts'
import { openSavedDevices } from '../../../../daemon/cluster/members/saved-devices.ts'
import { encodeGossip } from '../../../../membership/index.ts'

const DAY = 24 * 3_600_000
const [valid, revoked] = [1, 0].map(byte => encodeGossip('record', Uint8Array.of(byte)))

function host(messages: Uint8Array[], validForMs: number) {
  vi.useFakeTimers({ toFake: ['Date', 'setTimeout', 'clearTimeout', 'setInterval', 'clearInterval'] })
  onTestFinished(() => void vi.useRealTimers())
  const disk = new Map()
  const files = { readFile: async name => disk.get(name), writeDurably: async (name, bytes) => disk.set(name, bytes) }
  const init = { store: createStores(files as never, 'state'), now: Date.now } as never
  const open = (kind, [isValid]) => (isValid ? { kind } : undefined)
  return { disk, start: () => openSavedDevices(init, open as never, () => ({ messages, validForMs })) }
}

test.each([
  { validDays: 6, downDays: 5, count: 1 },
  { validDays: 6, downDays: 7, count: 0 },
  { validDays: Number.POSITIVE_INFINITY, downDays: 400, count: 1 },
])(
  'a saved device list valid for $validDays days restores $count records after $downDays days of downtime',
  async each => {
    const { start } = host([valid, revoked], each.validDays * DAY)
    await start()
    vi.advanceTimersByTime(30 * DAY)
    vi.setSystemTime(Date.now() + each.downDays * DAY)
    expect((await start()).restored).toHaveLength(each.count)
  },
)

test('saves and restores the gossip messages of 20,000 intermittent hosts', async () => {
  const { start } = host(Array(60_000).fill(valid), DAY)
  vi.useRealTimers()
  const first = await start()
  first.stop()
  const second = await start()
  second.stop()
  expect(second.restored).toHaveLength(60_000)
})

test('does not save a device list if the fleet has no intermittent hosts', async () => {
  const { start, disk } = host([], DAY)
  const devices = await start()
  devices.stop()
  expect(disk.size).toBe(0)
})
