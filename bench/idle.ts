// Measures the resident memory and CPU time of an idle daemon in a fleet. A fleet of the released build runs at the
// same time, for comparison. A short run: `--count 3 --settle 5 --window 5`.
import { setTimeout as sleep } from 'node:timers/promises'
import { parseArgs } from 'node:util'
import { type Sandbox, sandbox } from '../test/support/daemons.ts'
import { eventually } from '../test/support/wait.ts'
import { type Build, CURRENT, noWorseThan, RELEASED } from './builds.ts'
import { type Figure, report } from './report.ts'
import { liveCpuSeconds, mean, residentMb, SETTLE_SECONDS } from './usage.ts'

const { values } = parseArgs({
  options: {
    count: { type: 'string', default: '10' },
    settle: { type: 'string', default: `${SETTLE_SECONDS}` },
    window: { type: 'string', default: '60' },
  },
})
const COUNT = Number(values.count)
const SETTLE_MS = Number(values.settle) * 1_000
const WINDOW_MS = Number(values.window) * 1_000

const boxes = [await sandbox(), await sandbox()] as const
try {
  const fleets = await Promise.all([startFleet(RELEASED, boxes[0]), startFleet(CURRENT, boxes[1])])
  await sleep(SETTLE_MS)
  const [released, current] = await Promise.all([measure(fleets[0]), measure(fleets[1])])
  const figures = (what: string, key: keyof typeof current, unit: string): Figure[] => [
    { what: `${COUNT} daemons: ${RELEASED.name}, ${what}`, value: released[key], unit },
    {
      what: `${COUNT} daemons: ${CURRENT.name}, ${what}`,
      value: current[key],
      unit,
      ...noWorseThan(released[key], current[key]),
    },
  ]
  report('idle', [
    ...figures('resident memory, mean', 'memoryMb', 'MB'),
    ...figures('CPU, mean', 'cpuPercent', '% of a core'),
  ])
} finally {
  for (const box of boxes) await box.close()
}

/** Starts a fleet, waits until all members are alive, and returns their process ids. */
async function startFleet({ fleetd }: Build, box: Sandbox): Promise<number[]> {
  const daemons = await box.fleet(COUNT, () => ({
    program: fleetd,
    flags: ['--profile', 'lan', '--log-level', 'info'],
  }))
  await eventually(`all ${COUNT} alive`, async () => {
    const { members } = await daemons[0]!.json<{ members: { status: string }[] }>('members')
    return members.filter(member => member.status === 'alive').length === COUNT
  })
  return daemons.map(daemon => daemon.process.pid!)
}

async function measure(pids: readonly number[]): Promise<{ memoryMb: number; cpuPercent: number }> {
  const [before, began] = [liveCpuSeconds(...pids), performance.now()]
  await sleep(WINDOW_MS)
  const seconds = (performance.now() - began) / 1_000
  return {
    memoryMb: mean(pids.map(pid => residentMb(pid))),
    cpuPercent: (100 * (liveCpuSeconds(...pids) - before)) / pids.length / seconds,
  }
}
