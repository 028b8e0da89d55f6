import { execFile } from 'node:child_process'
import { readdirSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { promisify } from 'node:util'
import { expect } from 'vitest'
import { processInfo } from '../../../daemon/host/drivers/process/process-table.ts'
import type { RepositoryView } from '../../../protocol/index.ts'
import type { Daemon, Sandbox } from '../../support/daemons.ts'
import { fetchFrom } from '../../support/http.ts'
import { freePort } from '../../support/ports.ts'
import { addressOf, deploy, expectExit, writeFiles } from '../deploy/fleet.ts'
import { SOON } from '../placement/support.ts'

export const POSTGRES = '/usr/lib/postgresql/15/bin'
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

const START_POSTGRES = `
[ -d "$PGDATA" ] || { initdb --auth trust --username postgres --no-sync --pgdata "$PGDATA.new" && mv "$PGDATA.new" "$PGDATA"; }
exec postgres -k '' -h "$FLEET_ADDRESS" -c max_wal_size=32MB`

/** pgbench keeps these four sums equal. */
export const BALANCED = `select count(distinct total) = 1 from (
  select sum(abalance) total from pgbench_accounts union all select sum(bbalance) from pgbench_branches
  union all select sum(tbalance) from pgbench_tellers union all select coalesce(sum(delta), 0) from pgbench_history) totals`

/** PostgreSQL on the host with this index. */
export async function testPostgres(box: Sandbox, name: string, index: number) {
  const port = await freePort()
  const directory = writeFiles(join(box.dir, 'apps', name), { 'start.sh': START_POSTGRES })
  const connection = `host=${addressOf(index)} port=${port} user=postgres`
  const run = {
    command: 'exec sh -e start.sh',
    env: {
      PATH: `${POSTGRES}:/usr/bin:/bin`,
      PGDATA: '${FLEET_DATA}/pg',
      PGPORT: port,
      PGHOST: '${FLEET_ADDRESS}',
      PGUSER: 'postgres',
    },
    stopSignal: 'SIGINT',
    checks: [{ exec: 'pg_isready --quiet', interval: '300ms', timeout: '5s', failures: 3 }],
  }
  const sql = (text: string): Promise<string> => sh('psql -XAtq -v ON_ERROR_STOP=1 "$1" -c "$2"', connection, text)
  return {
    sql,
    connection,
    deploy: (through: Daemon, more: object, ...flags: string[]) =>
      deploy(through, directory, { name, group: 'web', run, placement: { hosts: [`n${index}`] }, ...more }, ...flags),
    answers: (text: string, expected: string) => expect.poll(() => sql(text).catch(String), SOON).toBe(expected),
    fill: () => sh(`${POSTGRES}/pgbench --initialize --quiet "$1"`, connection),
    /** Runs `work` under pgbench, which must not lose its connections. */
    async underLoad<T>(work: () => Promise<T>): Promise<T> {
      const load = execFile(`${POSTGRES}/pgbench`, [
        '--no-vacuum',
        '--time=1800',
        '--client=2',
        '--rate=200',
        connection,
      ])
      try {
        const result = await work()
        expect(load.exitCode).toBeNull()
        return result
      } finally {
        load.kill()
      }
    },
  }
}
