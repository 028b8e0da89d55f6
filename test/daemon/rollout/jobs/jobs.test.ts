import { expect, onTestFinished, test, vi } from 'vitest'
import { createJobs } from '../../../../daemon/rollout/jobs/jobs.ts'

test('a host that shuts down waits only 30 seconds for a job that does not stop', async () => {
  vi.useFakeTimers()
  onTestFinished(() => void vi.useRealTimers())
  const stopAll = vi.fn(() => new Promise(() => undefined))
  const layers = { all: [], drivers: new Map([['shop', { tasks: { stopAll } }]]), subscribe: vi.fn() }
  const ended = vi.fn()
  void createJobs({} as never, { layers } as never)
    .endAll()
    .then(ended)
  await vi.advanceTimersByTimeAsync(29_000)
  expect(stopAll).toHaveBeenCalledOnce()
  expect(ended).not.toHaveBeenCalled()
  await vi.advanceTimersByTimeAsync(1_000)
  expect(ended).toHaveBeenCalledOnce()
})
