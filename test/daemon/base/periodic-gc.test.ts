import { expect, test } from 'vitest'
import { startPeriodicGc } from '../../../daemon/base/periodic-gc.ts'
import { eventually } from '../../support/wait.ts'

test('runs a garbage collection on SIGUSR2 and records the heap size afterwards', async () => {
  let collected = 0
  const tidy = startPeriodicGc(() => {
    collected += 1
  })
  expect(tidy.heapAfter()).toBeUndefined()
  process.kill(process.pid, 'SIGUSR2')
  await eventually('a collection', () => tidy.collections() === 1)
  expect(collected).toBe(1)
  expect(tidy.heapAfter()).toBeGreaterThan(1024 * 1024)
  tidy.stop()
  expect(process.listenerCount('SIGUSR2')).toBe(0)
})

test('the default collector frees unreachable objects', async () => {
  const tidy = startPeriodicGc()
  const garbage = new WeakRef({})
  await new Promise(setImmediate)
  process.kill(process.pid, 'SIGUSR2')
  await eventually('a collection', () => tidy.collections() === 1)
  expect(garbage.deref()).toBeUndefined()
  tidy.stop()
})
