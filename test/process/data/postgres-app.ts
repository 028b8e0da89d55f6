// PostgreSQL as an app, under pgbench and a client that records each acknowledged write.
import { execFile } from 'node:child_process'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { promisify } from 'node:util'
import { Client } from 'pg'
import { expect } from 'vitest'
import type { Daemon, Sandbox } from '../../support/daemons.ts'
import { freePort } from '../../support/ports.ts'
import { addressOf, deploy, writeFiles } from '../deploy/fleet.ts'
import { sh } from './support.ts'
import { writeClient } from './write-client.ts'

export const POSTGRES = '/usr/lib/postgresql/15/bin'
export const PGBENCH = `${POSTGRES}/pgbench`
export const PGBENCH_FLAGS = ['--no-vacuum', '--time=1800', '--client=2', '--rate=200']
export const CREATE_WRITES = 'create table writes (text text primary key)'

/** pgbench keeps these four sums equal. */
export const BALANCED = `select count(distinct total) = 1 from (
  select sum(abalance) total from pgbench_accounts union all select sum(bbalance) from pgbench_branches
  union all select sum(tbalance) from pgbench_tellers union all select coalesce(sum(delta), 0) from pgbench_history) totals`

const START = `
[ -d "$PGDATA" ] || {
  initdb --auth trust --username postgres --no-sync --pgdata "$PGDATA.new"
  echo 'host all all samenet trust' >> "$PGDATA.new/pg_hba.conf"
  mv "$PGDATA.new" "$PGDATA"
}
# The hosts share their process ids, so a snapshot's lock file may name a zombie that a frozen daemon has not reaped.
if grep -sq '^State:.Z' "/proc/$(head -n 1 "$PGDATA/postmaster.pid" 2>/dev/null)/status"; then rm "$PGDATA/postmaster.pid"; fi
exec postgres -k '' -h "$FLEET_ADDRESS" -c max_wal_size=32MB`

/** Returns a function that deploys PostgreSQL to group web. */
export function postgresDeployer(box: Sandbox, name: string, port: number) {
  const directory = writeFiles(join(box.dir, 'apps', name), { 'start.sh': START })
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
  return (through: Daemon, more: object, ...flags: string[]) =>
    deploy(through, directory, { name, group: 'web', run, ...more }, ...flags)
}

/** Recovers a copy of the database in an app's data directory, checks pgbench's sums, and returns the writes. */
export async function writesIn(data: string): Promise<string[]> {
  const [isBalanced, ...writes] = (
    await sh(
      `copy=$(mktemp -d); trap 'rm -rf "$copy"' EXIT
      cp -a "$1/pg/." "$copy"; rm -f "$copy/postmaster.pid"; chown -R nobody "$copy"; cd "$copy"
      printf "copy (%s) to '$copy/a'\\ncopy writes to '$copy/b'\\n" "$2" |
        setpriv --reuid nobody --regid nogroup --clear-groups ${POSTGRES}/postgres --single -D "$copy" postgres >&2
      cat a b`,
      data,
      BALANCED.replaceAll('\n', ' '),
    )
  ).split('\n')
  expect(isBalanced).toBe('t')
  return writes
}

export type PostgresApp = Awaited<ReturnType<typeof postgresApp>>

export async function postgresApp(box: Sandbox, hosts: Daemon[], name: string) {
  const port = await freePort()
  const deployThrough = postgresDeployer(box, name, port)
  const connectionTo = (host: number): string => `host=${addressOf(host)} port=${port} user=postgres`
  const sql = (host: number, text: string): Promise<string> =>
    sh('psql -XAtq -v ON_ERROR_STOP=1 "$1" -c "$2"', connectionTo(host), text)
  const sessions = new Map<number, Promise<Client>>()

  async function connect(host: number): Promise<Client> {
    const limits = { connectionTimeoutMillis: 2_000, query_timeout: 2_000 }
    const session = new Client({ host: addressOf(host), port, user: 'postgres', ...limits }).on('error', () => {})
    await session.connect()
    return session
  }

  async function succeedsOn(host: number, text: string, values: string[] = []): Promise<boolean> {
    const session = sessions.getOrInsertComputed(host, connect)
    try {
      await (await session).query(text, values)
      return true
    } catch {
      if (sessions.get(host) === session) sessions.delete(host)
      session.then(each => each.end()).catch(() => undefined)
      return false
    }
  }

  const client = writeClient(hosts, {
    answers: host => succeedsOn(host, 'select'),
    write: (host, text) => succeedsOn(host, 'insert into writes values ($1)', [text]),
    async read(host) {
      expect(await sql(host, BALANCED)).toBe('t')
      return (await sql(host, 'table writes')).split('\n')
    },
  })

  let interruptions = 0
  async function pgbench(host: number, signal: AbortSignal): Promise<void> {
    for (; !signal.aborted; await sleep(200))
      if (await succeedsOn(host, 'select'))
        await promisify(execFile)(PGBENCH, [...PGBENCH_FLAGS, connectionTo(host)], { signal }).catch(() => {
          if (!signal.aborted) interruptions++
        })
  }

  return {
    ...client,
    sql,
    connectionTo,
    /** Identifies the running server. */
    postmaster: (host: number) => sql(host, 'select pg_postmaster_start_time()'),
    /** How often pgbench has lost its connections. */
    interruptions: () => interruptions,
    deploy: (more: object, ...flags: string[]) => deployThrough(hosts[0]!, more, ...flags),
    /** Creates the tables of pgbench and the client. */
    async fill(): Promise<void> {
      const [host] = await client.serving()
      await sh(`${PGBENCH} --initialize --quiet "$1"`, connectionTo(host!))
      await sql(host!, CREATE_WRITES)
    },
    /** Runs pgbench and the client against whichever host answers, while `work` runs. */
    async underLoad<T>(work: () => Promise<T>): Promise<T> {
      const stop = new AbortController()
      const load = Promise.all(hosts.map((_, at) => pgbench(at, stop.signal)))
      try {
        return await client.underLoad(work)
      } finally {
        stop.abort()
        await load
      }
    },
  }
}
