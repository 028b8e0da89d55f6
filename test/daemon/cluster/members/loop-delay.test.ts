import { afterEach, expect, test } from 'vitest'
import { type LoopDelay, watchLoopDelay } from '../../../../daemon/cluster/members/loop-delay.ts'
import { eventually } from '../../../support/wait.ts'

let loop: LoopDelay | undefined
afterEach(() => loop?.stop())

const hold = (milliseconds: number): void => {
  const until = performance.now() + milliseconds
  while (performance.now() < until) Math.sqrt(until)
}

test('reports an event loop stall once', async () => {
  loop = watchLoopDelay()
  await eventually('a stall of 400 ms seen', () => {
    if (loop!.worst(0) >= 300) return true
    hold(400)
    return false
  })
  loop.stop()
  loop.worst(0)
  expect(loop.worst(0)).toBe(0)
})

test('reports a late timer as an event loop stall even after delay sampling has stopped', () => {
  loop = watchLoopDelay()
  loop.stop()
  expect([loop.worst(249), loop.worst(600), loop.worst(0)]).toEqual([0, 600, 0])
})
