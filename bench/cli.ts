// Times `fleetctl members`, compared with `node -e 0` and with the released build's fleetctl. Each fleetctl queries
// daemons of its own build.
import { execFileSync } from 'node:child_process'
import { sandbox } from '../test/support/daemons.ts'
import { CURRENT, noWorseThan, RELEASED } from './builds.ts'
import { median, report } from './report.ts'

const WARM_UP_ROUNDS = 2
const ROUNDS = 40
const TARGET = 1.6

const boxes = [await sandbox(), await sandbox()]
try {
  const commands = [['-e', '0']]
  for (const [index, { fleetd, fleetctl }] of [RELEASED, CURRENT].entries()) {
    const [daemon] = await boxes[index]!.fleet(3, () => ({ program: fleetd }))
    commands.push([fleetctl, '--api', `unix:${daemon!.socket}`, 'members'])
  }
  // Interleave the commands, so that background load affects them equally.
  const rounds = Array.from({ length: WARM_UP_ROUNDS + ROUNDS }, () => commands.map(timeMs)).slice(WARM_UP_ROUNDS)
  const medianOf = (index: number): number => median(rounds.map(round => round[index]!))
  const [bare, released, current] = [medianOf(0), medianOf(1), medianOf(2)]
  const ratio = current / bare
  report('cli', [
    { what: 'node -e 0', value: bare, unit: 'ms' },
    { what: `fleetctl members of ${RELEASED.name}`, value: released, unit: 'ms' },
    { what: 'fleetctl members', value: current, unit: 'ms', ...noWorseThan(released, current) },
    { what: 'fleetctl / node', value: ratio, unit: 'x', target: `at most ${TARGET}`, held: ratio <= TARGET },
  ])
} finally {
  for (const box of boxes) await box.close()
}

function timeMs(args: readonly string[]): number {
  const began = performance.now()
  execFileSync(process.execPath, args)
  return performance.now() - began
}
