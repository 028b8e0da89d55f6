// npm run fuzz:admission: sends malformed input to real daemons, on every path that runs before admission.
import { execFile, spawnSync } from 'node:child_process'
import { mkdirSync } from 'node:fs'
import { join } from 'node:path'
import { promisify } from 'node:util'
import { Argument, Command, InvalidArgumentError, Option } from 'commander'
import type { Campaign } from './campaign.ts'
import { PATHS } from './paths.ts'
import { faultsOf, longestStallMs, MB, type Outcome, type Reading } from './verdict.ts'

function positive(text: string): number {
  if (!(Number(text) > 0 && Number.isFinite(Number(text)))) throw new InvalidArgumentError('expected a positive number')
  return Number(text)
}

const command = new Command('fuzz:admission')
  .addArgument(new Argument('[paths...]', 'paths to fuzz at the same time; all by default').choices(Object.keys(PATHS)))
  .option('--seconds <n>', 'how long to fuzz, after a warm-up of up to 30 s', positive, 600)
  .option('--rate <n>', 'inputs a second on each path, besides bursts', positive, 8)
  .option('--seed <n>', 'seed of the inputs; keys and timing still vary', positive, 1)
  .addOption(new Option('--plant <fault>', 'plant a fault behind the TCP port').choices(['stall', 'leak']))
  .option('--program <file>', 'another build of fleetd')
  .option('--logs <directory>', "keep the daemons' logs there")
  .parse()
const { seconds, rate, seed, plant, program, logs } = command.opts()
const paths = command.args.length > 0 ? command.args : Object.keys(PATHS)

/** Arguments of unshare(1) that run a command in a new network namespace with only loopback. */
const ISOLATED = ['--map-root-user', '--net', 'sh', '-c', 'ip link set lo up multicast on && exec "$@"', 'sh']

if (spawnSync('unshare', [...ISOLATED, 'prlimit', '--version']).status !== 0)
  command.error('cannot make a network namespace: install util-linux and iproute2, and allow user namespaces')
if (logs !== undefined) mkdirSync(logs, { recursive: true })

async function fuzz(path: string): Promise<boolean> {
  const campaign: Campaign = { path, seconds, perSecond: rate, seed, plant, program, keepLog: logs }
  const node = [process.execPath, '--import=tsx', join(import.meta.dirname, 'campaign.ts'), JSON.stringify(campaign)]
  try {
    const outcome: Outcome = JSON.parse((await promisify(execFile)('unshare', [...ISOLATED, ...node])).stdout)
    const faults = faultsOf(outcome)
    console.log(`${describe(outcome)}  ${faults.length === 0 ? 'ok' : `FAILED: ${faults.join('; ')}`}`)
    return faults.length === 0
  } catch (error) {
    console.log(`${path.padEnd(10)}FAILED: ${(error as { stderr?: string }).stderr ?? error}`)
    return false
  }
}

const row = (path: string, ...cells: string[]): string =>
  path.padEnd(10) + cells.map(cell => cell.padStart(14)).join('')

function describe(outcome: Outcome): string {
  const { path, inputs, missed, start, end } = outcome
  const change = (of: keyof Reading): string => [start, end].map(at => (at[of] / MB).toFixed(1)).join(' > ')
  const [stall, peak] = [longestStallMs(outcome), end.peakBytes / MB].map(value => value.toFixed(0)) as [string, string]
  const gc = Math.max(start.scheduledGcMs, end.scheduledGcMs).toFixed(0)
  return row(path, `${inputs}`, `${missed}`, stall, gc, change('liveBytes'), change('rssBytes'), peak)
}

console.log(
  `${seconds} s per path, seed ${seed}. A stall is the daemon's processor time in one turn of its event loop.`,
)
console.log(row('path', 'inputs', 'missed', 'stall ms', 'timed GC ms', 'live MB', 'resident MB', 'peak MB'))
const passed = await Promise.all(paths.map(fuzz))
process.exitCode = passed.every(Boolean) ? 0 : 1
