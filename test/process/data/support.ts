import { execFile, execFileSync } from 'node:child_process'
import { readdirSync, readFileSync, statfsSync } from 'node:fs'
import { join } from 'node:path'
import { promisify } from 'node:util'
import { processInfo } from '../../../daemon/host/drivers/process/process-table.ts'
import type { RepositoryView } from '../../../protocol/index.ts'
import type { Daemon, Sandbox } from '../../support/daemons.ts'
import { fetchFrom } from '../../support/http.ts'
import { deploy, expectExit, writeFiles } from '../deploy/fleet.ts'

export const RARELY = { snapshots: { every: '1h' } }

export const sh = async (script: string, ...args: string[]): Promise<string> =>
  (
    await promisify(execFile)('bash', ['-ec', `set -o pipefail; ${script}`, 'bash', ...args], { maxBuffer: 1 << 26 })
  ).stdout.trim()

/** Runs fleetctl, expects it to succeed, and returns what it printed. */
export async function succeeds(through: Daemon, ...args: string[]): Promise<string> {
  const result = await through.ctl(...args)
  expectExit(result, 0)
  return result.stdout
}

export const dataOf = (host: Daemon, app: string, ...below: string[]): string => join(host.dir, 'data', app, ...below)

export async function listing(through: Daemon, app: string, group = 'web') {
  const { body } = await fetchFrom(through.socket, `/v1/data/${group}?app=${app}`)
  return JSON.parse(body) as { repositories: RepositoryView[]; activities: { progress: { step: string } }[] }
}

export const snapshotsOf = async (through: Daemon, app: string) =>
  (await listing(through, app)).repositories.flatMap(({ snapshots }) => snapshots).sort((a, b) => a.at - b.at)

export const holdersOfNewest = async (through: Daemon, app: string): Promise<string[] | undefined> =>
  (await snapshotsOf(through, app)).at(-1)?.hosts.map(({ name }) => name)

export const takeSnapshot = async (through: Daemon, app: string): Promise<string> =>
  (await through.json<{ snapshot: { id: string } }>('data', 'snapshot', app)).snapshot.id

/** Takes all free space of a small file system but `spareMiB`, with a file whose path it returns. */
export function fillDisk(disk: string, spareMiB = 0): string {
  const filler = join(disk, 'filler')
  const { bavail, bsize } = statfsSync(disk)
  // Others write meanwhile, so only appending can take the last bytes.
  const fill = `fallocate -l ${bavail * bsize - ((spareMiB || 16) << 20)} "$1"; ${spareMiB ? '' : '! cat /dev/zero >>"$1"'}`
  execFileSync('sh', ['-c', fill, 'sh', filler], { stdio: 'ignore' })
  return filler
}

/** The processes that have an app's FLEET_DATA in their environment. */
export function processesOf(host: Daemon, app: string): number[] {
  const isOfApp = (pid: string): boolean => {
    try {
      return readFileSync(`/proc/${pid}/environ`, 'latin1')
        .split('\0')
        .includes(`FLEET_DATA=${dataOf(host, app)}`)
    } catch {
      return false
    }
  }
  return readdirSync('/proc')
    .filter(isOfApp)
    .map(Number)
    .filter(pid => processInfo(pid)?.hasEnded === false)
}

/** Deploys an app that runs `script`, and then waits. It is placed on `host`. */
export function deployScript(
  box: Sandbox,
  through: Daemon,
  name: string,
  script: string,
  { host = 'n1', ...more }: Record<string, unknown> = {},
  ...flags: string[]
) {
  const directory = writeFiles(join(box.dir, 'apps', name), {
    'start.sh': `cd "$FLEET_DATA"\n${script}\nexec sleep 3600\n`,
  })
  const file = { name, group: 'web', run: { command: 'exec sh -e start.sh' }, placement: { hosts: [host] }, ...more }
  return deploy(through, directory, file, ...flags)
}
