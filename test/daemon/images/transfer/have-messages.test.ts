import { afterEach, beforeEach, expect, test, vi } from 'vitest'
import { createHaveSender } from '../../../../daemon/images/transfer/have-messages.ts'
import { decodeMessage, type SwarmMessage } from '../../../../daemon/images/transfer/wire.ts'

beforeEach(() => void vi.useFakeTimers())
afterEach(() => void vi.useRealTimers())

function listener() {
  const heard: SwarmMessage[] = []
  const news = createHaveSender({ send: async frame => void heard.push(decodeMessage(frame)), close: () => undefined })
  return { heard, news }
}

test('sends all pending chunk announcements within 100 ms if the peer lacks one of those chunks', async () => {
  const { heard, news } = listener()
  news.announce(1, true)
  news.announce(2, false)
  news.announce(3, true)
  await vi.advanceTimersByTimeAsync(100)
  expect(heard).toEqual([{ type: 'has', indexes: [1, 2, 3] }])
})

test('sends only one batch of announcements per second for chunks that the peer already has', async () => {
  const { heard, news } = listener()
  for (let at = 0; at < 30; at++) {
    news.announce(at, true)
    await vi.advanceTimersByTimeAsync(100)
  }
  await vi.advanceTimersByTimeAsync(1_000)
  expect(heard.length).toBeLessThanOrEqual(4)
  expect(heard.flatMap(message => (message.type === 'has' ? message.indexes : []))).toEqual([...Array(30).keys()])
})

test('does not send pending chunk announcements after close()', async () => {
  const { heard, news } = listener()
  news.announce(1, false)
  news.close()
  await vi.advanceTimersByTimeAsync(1_000)
  expect(heard).toEqual([])
})
