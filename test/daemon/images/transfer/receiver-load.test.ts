import { expect, test } from 'vitest'
import { createReceiverLoad } from '../../../../daemon/images/transfer/receiver-load.ts'

function receiver() {
  const time = { now: 0, active: 0 }
  const pass = (ms: number, activeShare: number): void => {
    time.now += ms
    time.active += ms * activeShare
  }
  return { load: createReceiverLoad(() => ({ ...time })), pass }
}

test('a receiver is busy while its event loop is, but not for a short burst', () => {
  const { load, pass } = receiver()
  pass(100, 1)
  expect(load.isBusy()).toBe(false)
  pass(200, 0.9)
  expect(load.isBusy()).toBe(true)
  pass(300, 0.5)
  expect(load.isBusy()).toBe(false)
})

test.each([
  { ms: 280, isBusy: true },
  { ms: 150, isBusy: false },
])('two overlapping decompressions of $ms ms in 300 make a receiver busy: $isBusy', async ({ ms, isBusy }) => {
  const { load, pass } = receiver()
  const work = Promise.withResolvers<void>()
  const both = [load.decompressing(work.promise), load.decompressing(work.promise)]
  pass(ms, 0)
  work.resolve()
  await Promise.all(both)
  pass(300 - ms, 0)
  expect(load.isBusy()).toBe(isBusy)
  pass(300, 0)
  expect(load.isBusy()).toBe(false)
})
