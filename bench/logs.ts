// Measures the memory that apps add outside the daemon, and what it costs to write their logs, beside release 0.3.
// `--apps 15`, `--mib 256` for the app that floods its log.
import { readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { parseArgs } from 'node:util'
import { stringify } from 'yaml'
import { listProcesses, processInfo } from '../daemon/host/drivers/process/process-table.ts'
import { buildRelease, V0_3 } from '../test/compat/old-build.ts'
import { operator } from '../test/compat/support.ts'
import { PATIENT, writeFiles } from '../test/process/deploy/fleet.ts'
import { type Daemon, FLEETCTL, FLEETD, sandbox } from '../test/support/daemons.ts'
import { eventually } from '../test/support/wait.ts'
import { type Figure, report } from './report.ts'
import { cpuSeconds, sum } from './usage.ts'

const { values } = parseArgs({
  options: { apps: { type: 'string', default: '15' }, mib: { type: 'string', default: '256' } },
})
const [APPS, MIB] = [Number(values.apps), Number(values.mib)]
const TARGET_MB = 1
/** Prints enough to fill every buffer on the way to the log, and more once the file `flood` exists. */
const COMMAND = `cd "$FLEET_DATA"; line=$(printf %099d 0)
  yes $line | head -n 2000; echo ready
  until [ -e flood ]; do sleep 1; done
  yes $line | head -c ${MIB}M; echo done; exec sleep 3600`

await buildRelease(V0_3)
const released = await measure(V0_3.commit.slice(0, 7), V0_3.fleetd, V0_3.fleetctl)
const current = await measure('fleetd', FLEETD, FLEETCTL, TARGET_MB)
report('logs', [...released, ...current])

async function measure(build: string, fleetd: string, fleetctl: string, targetMb?: number): Promise<Figure[]> {
  const box = await sandbox()
  try {
    const host = await box.start({ name: 'n0', init: true, group: 'web', program: fleetd })
    const totals: number[] = []
    for (let at = 0; at < APPS; at++) {
      const file = { name: `app${at}`, source: '.', run: { command: COMMAND }, rollout: PATIENT }
      const source = writeFiles(join(box.dir, file.name), { 'deploy.yaml': stringify(file) })
      await operator(fleetctl, box, host).json('deploy', source)
      await untilLogged(host, file.name, 'ready')
      totals.push(sum(helpersOf(host).map(ownMemoryMb)))
    }
    const helpers = helpersOf(host)
    const before = cpuSeconds(...helpers)
    writeFileSync(join(host.dir, 'data/app0/flood'), '')
    await untilLogged(host, 'app0', 'done')
    const cpu = (cpuSeconds(...helpers) - before) / (MIB / 1024)
    const added = (totals.at(-1)! - totals[0]!) / (APPS - 1)
    const target = targetMb === undefined ? {} : { target: `at most ${targetMb}`, held: added <= targetMb }
    return [
      { what: `${build}: memory for one app`, value: totals[0]!, unit: 'MB' },
      { what: `${build}: memory for ${APPS} apps`, value: totals.at(-1)!, unit: 'MB' },
      { what: `${build}: memory for each further app`, value: added, unit: 'MB', ...target },
      { what: `${build}: CPU time to write a log`, value: cpu, unit: 's per GiB' },
    ]
  } finally {
    await box.close()
  }
}

function untilLogged({ dir }: Daemon, app: string, word: string): Promise<boolean> {
  const isLogged = () => readFileSync(join(dir, 'layers', app, 'app.log'), 'latin1').endsWith(`${word}\n`)
  return eventually(`${app} to print "${word}"`, isLogged, { seconds: 120 })
}

/** Returns the daemon's descendants, except for the apps' own processes. */
function helpersOf({ process: daemon }: Daemon): number[] {
  const all = listProcesses().flatMap(pid => processInfo(pid) ?? [])
  const below = (pid: number): number[] =>
    all
      .filter(child => child.parent === pid && !procText(child.pid, 'environ').includes('FLEET_RUN='))
      .flatMap(child => [child.pid, ...below(child.pid)])
  return below(daemon.pid!)
}

/** A process's share of anonymous memory, and its page tables. Node's code is left out, as the daemon maps it too. */
function ownMemoryMb(pid: number): number {
  const text = procText(pid, 'smaps_rollup') + procText(pid, 'status')
  return (sum([...text.matchAll(/^(?:Pss_Anon|VmPTE):\s+(\d+)/gm)].map(([, kib]) => Number(kib))) * 1024) / 1e6
}

/** Empty if the process has exited. */
function procText(pid: number, name: string): string {
  try {
    return readFileSync(`/proc/${pid}/${name}`, 'latin1')
  } catch {
    return ''
  }
}
