import { existsSync, readFileSync, statSync, writeFileSync } from 'node:fs'
import { uptime } from 'node:os'
import { join } from 'node:path'
import { stringify } from 'yaml'
import { processInfo } from '../../../daemon/host/drivers/process/process-table.ts'
import { isRunning } from '../../compat/support.ts'
import type { Daemon, Sandbox } from '../../support/daemons.ts'
import { PATIENT, writeFiles } from '../deploy/fleet.ts'

export const POLL = { timeout: 60_000, interval: 200 }
const MS_PER_TICK = 10

export interface ReleaseOptions {
  /** The shell script that the program runs once it has recorded its start. */
  readonly script?: string
  /** A shell script to run as the app's health check. */
  readonly check?: string
  readonly hooks?: object
  readonly rollout?: object
  readonly placement?: object
  readonly secrets?: readonly string[]
}

/** Writes a release for group web, and returns the arguments that deploy it. */
export function deployOf(box: Sandbox, name: string, version: string, options: ReleaseOptions = {}): string[] {
  const { script = 'exec sleep 3600', check, hooks, rollout, placement, secrets } = options
  const checks = check === undefined ? [] : [{ exec: 'sh check.sh', interval: '500ms', timeout: '20s' }]
  const run = { command: ['sh', 'main.sh'], stopTimeout: '2m', checks, hooks, secrets }
  const directory = join(box.dir, 'apps', `${name}-${version}`)
  writeFiles(directory, {
    'src/main.sh': `echo "$$ ${version}" >> "$FLEET_DATA/starts"\n${script}\n`,
    'src/check.sh': check ?? '',
    'deploy.yaml': stringify({
      name,
      group: 'web',
      source: 'src',
      run,
      placement,
      rollout: { ...PATIENT, ...rollout },
    }),
  })
  return ['deploy', directory, '--version', version]
}

const startsFile = ({ dir }: Daemon, app: string): string => join(dir, 'data', app, 'starts')

/** Every start of an app on a host, oldest first. */
export function startsOf(host: Daemon, app: string): { pid: number; version: string }[] {
  const file = startsFile(host, app)
  const lines = existsSync(file) ? readFileSync(file, 'utf8').matchAll(/^(\d+) (.+)$/gm) : []
  return [...lines].map(([, pid, version]) => ({ pid: Number(pid), version: version! }))
}

/** Whether a process started well after its pid was written to `file`, which means that the kernel reused the pid. */
function isReused(pid: number, file: string): boolean {
  const info = processInfo(pid)
  if (info === undefined) return false
  const startedAt = Date.now() - uptime() * 1_000 + Number(info.startTime) * MS_PER_TICK
  return startedAt > (statSync(file, { throwIfNoEntry: false })?.mtimeMs ?? Date.now()) + 5_000
}

/** The version of each live process of an app, sorted. */
export const running = (hosts: readonly Daemon[], app: string): string[] =>
  hosts
    .flatMap(host => startsOf(host, app).filter(({ pid }) => !isReused(pid, startsFile(host, app)) && isRunning(pid)))
    .map(({ version }) => version)
    .sort()

/** Creates a flag file that a program or check can wait for. The shell condition `isOpen` is true after `open()`. */
export function gate(box: Sandbox, name: string): { readonly isOpen: string; open(): void } {
  const file = join(box.dir, `${name}.gate`)
  return { isOpen: `test -e ${file}`, open: () => writeFileSync(file, '') }
}
