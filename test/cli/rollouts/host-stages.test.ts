import { expect, onTestFinished, test, vi } from 'vitest'
import { appReport } from '../../../cli/apps/deploy/report.ts'
import { describeFailure, EVERY_STAGE, watchHostStages } from '../../../cli/rollouts/host-stages.ts'

const shown = (output: string): string[] => describeFailure({ name: 'n1', reason: 'exit 1', output }).slice(1)

test('collapses the repeated output of a crash-looping program', () => {
  expect(shown('no database\nno database\nno database')).toEqual(['  | no database', '  (repeated)'])
  expect(shown('no database\nstarting\nno database\nstarting\nno database')).toEqual([
    '  | starting',
    '  | no database',
    '  (repeated)',
  ])
})

test("does not collapse a program's output if only some of its lines repeat", () => {
  expect(shown('retrying\nretrying\ngiving up')).toEqual(['  | retrying', '  | retrying', '  | giving up'])
  expect(shown('---\nno database\n---')).toHaveLength(3)
  expect(shown('no database')).toEqual(['  | no database'])
})

/** Returns what is printed about a host that stays in one stage for 25 seconds. */
async function linesDuring(stage: string, reason: string, fetched?: number, wording = EVERY_STAGE): Promise<string[]> {
  vi.useFakeTimers()
  onTestFinished(() => void vi.useRealTimers())
  const steps = [{ seq: 1, stage, reason }]
  const hosts = [{ node: 'a', name: 'm1', outcome: 'pending', steps, problem: null, failure: null, fetched }]
  const client = { call: async () => ({ generation: 1, hosts }) }
  const lines: string[] = []
  const stages = watchHostStages({ client } as never, wording, line => lines.push(line))
  await stages.poll({ group: 'web', generation: 1 })
  await vi.advanceTimersByTimeAsync(25_000)
  stages.stop()
  return lines
}

test.each([false, true])(
  'shows the progress of a slow image fetch as a percentage, if known (brief output: %s)',
  async brief => {
    const wording = { ...EVERY_STAGE, brief }
    expect(await linesDuring('fetching', '', 0.426, wording)).toContain('m1: still fetching, 42%')
    expect(await linesDuring('fetching', '', undefined, wording)).toContain('m1: still fetching')
    expect(await linesDuring('unpacking', '', 1, wording)).toContain('m1: still unpacking')
  },
)

test.each([
  ['fetching', 'fetching os:2 from peers', 'm1: fetching os:2 from peers'],
  ['draining', 'draining under permit 1', 'm1: draining under permit 1'],
  ['starting', 'starting the new image', 'm1: starting the new image'],
  ['reverting', 'rolled back to the previous image: exit 1', 'm1: rolled back to the previous image: exit 1'],
  ['checking', '500 from /healthz', 'm1: checking: 500 from /healthz'],
])(
  'the progress line for a host that is slow in the "%s" stage does not name the stage twice',
  async (stage, reason, line) => {
    expect(await linesDuring(stage, reason)).toContain(line)
  },
)

test('a host whose app is slow to stop for an undeploy is not said to start an image', async () => {
  const { wording } = appReport({} as never, 'shop', 'removal')
  expect(await linesDuring('starting', 'starting the new image', undefined, wording)).toEqual(['m1: stopping'])
})

test.each([
  ['is rebooting', 600_000, 2],
  ['becomes overdue', 45_000, 1],
  ['has no permit to reboot', undefined, 0],
])(
  'prints "waiting for the host to reboot" only while a reboot is expected (the host %s)',
  async (_, rebootBy, count) => {
    vi.useFakeTimers({ now: 0 })
    onTestFinished(() => void vi.useRealTimers())
    const hosts = [{ node: 'a', name: 'm1', outcome: 'pending', steps: [], problem: null, failure: null }]
    const client = { call: async () => ({ generation: 1, hosts }) }
    const lines: string[] = []
    const stages = watchHostStages({ client } as never, EVERY_STAGE, line => lines.push(line))
    await stages.poll({ group: 'web', generation: 1, permits: [{ node: 'a', rebootBy }] } as never)
    await vi.advanceTimersByTimeAsync(70_000)
    stages.stop()
    expect(lines).toEqual(Array(count).fill('m1: waiting for the host to reboot'))
  },
)
