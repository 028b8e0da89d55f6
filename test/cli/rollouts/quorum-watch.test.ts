import { afterEach, beforeEach, expect, onTestFinished, test, vi } from 'vitest'
import type { Context } from '../../../cli/context.ts'
import { follow } from '../../../cli/rollouts/follow.ts'

beforeEach(() => void vi.useFakeTimers({ now: 0 }))
afterEach(() => void vi.useRealTimers())

const ALARM = 'cannot be updated from here'

/** Follows a rollout in which m1 holds a permit and the voters in `missing` are down. Returns the printed lines. */
function followWithout(
  missing: string[],
  rebootBy: number | undefined,
  state = { mayBeSlow: false, isLost: true },
  app = 'os',
): string[] {
  const voters = missing.map(name => ({ node: name, name, problem: 'does not answer' }))
  const permits = [{ token: 1, node: 'm1', name: 'm1', app, rebootBy }]
  const status = { group: 'machines', generation: 1, phase: 'rolling', image: null, permits, reason: '' }
  const finished = new Promise<void>(resolve => onTestFinished(() => resolve()))
  const client = {
    call: async () => ({
      groups: state.isLost
        ? [{ group: 'machines', voters, recover: '', local: false, mayBePartitioned: true, ...state }]
        : [],
    }),
    async *updates() {
      yield status
      yield { ...status, stale: true, reason: 'too few voters' }
      await finished
      yield { ...status, phase: 'done' }
    },
  }
  const lines: string[] = []
  const context = { client, print: (line: string) => lines.push(line), signal: new AbortController().signal }
  void follow(context as unknown as Context, { group: 'machines', generation: 1, untilPaused: false })
  return lines
}

test("does not report a lost quorum during a voter's planned reboot until the reboot is overdue", async () => {
  const lines = followWithout(['m1'], 60_000)
  await vi.advanceTimersByTimeAsync(59_000)
  expect(lines.slice(1)).toEqual(['m1 is rebooting'])
  await vi.advanceTimersByTimeAsync(30_000)
  expect(lines.slice(2)).toEqual([expect.stringContaining(ALARM)])
})

test('says that a voter restarts its daemon during an upgrade, and advises nothing', async () => {
  const lines = followWithout(['m1'], 60_000, undefined, 'agent')
  await vi.advanceTimersByTimeAsync(59_000)
  expect(lines.slice(1)).toEqual(['m1 is restarting fleetd'])
})

test.each([
  ['another voter is missing too', ['m1', 'm2'], 60_000],
  ['the permit is not for a reboot', ['m1'], undefined],
])('reports a lost quorum at once if %s', async (_, missing, rebootBy) => {
  const lines = followWithout(missing, rebootBy)
  await vi.advanceTimersByTimeAsync(5_000)
  expect(lines.join()).toContain(ALARM)
  expect(lines.join()).toContain('too few voters')
  expect(lines.join()).not.toContain('rebooting')
})

test('does not mistake a slow voter for a lost quorum', async () => {
  const state = { mayBeSlow: true, isLost: true }
  const lines = followWithout(['m1'], undefined, state)
  await vi.advanceTimersByTimeAsync(30_000)
  expect(lines.slice(2)).toEqual(['voter m1 is slow to answer'])
  state.mayBeSlow = false
  await vi.advanceTimersByTimeAsync(5_000)
  state.isLost = false
  await vi.advanceTimersByTimeAsync(30_000)
  expect(lines.slice(3)).toEqual([expect.stringContaining(ALARM), 'group machines has a quorum again'])
})
