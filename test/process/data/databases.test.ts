import { join } from 'node:path'
import { afterAll, beforeAll, describe, expect, test } from 'vitest'
import { type Daemon, type Sandbox, sandbox } from '../../support/daemons.ts'
import { FULL } from '../../support/full.ts'
import { lacks } from '../../support/needs.ts'
import { expectExit, webFleet } from '../deploy/fleet.ts'
import { SOON } from '../placement/support.ts'
import { BALANCED, PGBENCH, POSTGRES, type PostgresApp, postgresApp } from './postgres-app.ts'
import { dataOf, deployScript, RARELY, sh, snapshotsOf, succeeds, takeSnapshot } from './support.ts'
import { missingFrom } from './write-client.ts'

const SNAPSHOTS = FULL ? 20 : 2
const placement = { hosts: ['n1'] }

/** Moves money between two accounts in each transaction, and checkpoints often. */
const SQLITE_WRITER = `
sqlite3 db "pragma journal_mode=wal; create table if not exists log(amount, filler);
  create table if not exists accounts as select 1 id, 0 balance union select 2, 0"
{ echo 'pragma wal_autocheckpoint=20;'; while :; do
  echo 'begin; update accounts set balance = balance + 3 - 2 * id; insert into log values (1, randomblob(900)); commit;'
  sleep 0.005
done; } | sqlite3 db`

describe.skipIf(lacks('restic', 'sqlite3', PGBENCH))('snapshots of databases', { timeout: 900_000 }, () => {
  let box: Sandbox
  let hosts: [Daemon, ...Daemon[]]
  let db: PostgresApp
  const sql = (text: string) => db.sql(1, text)
  beforeAll(async () => {
    box = await sandbox()
    hosts = await webFleet(box, 2)
    db = await postgresApp(box, hosts, 'db')
    expectExit(await db.deploy({ placement, data: RARELY }, '--version', 'v1'), 0)
    await db.fill()
    await sql('create extension amcheck')
  })
  afterAll(() => box.close())

  const ctl = (...args: string[]) => succeeds(hosts[0], ...args)

  test('each snapshot of PostgreSQL under pgbench restores, with every write that was acknowledged before it', async () => {
    await sql('create table marks (mark int primary key)')
    const taken: { id: string; writes: string[] }[] = []
    await db.underLoad(async () => {
      for (let mark = 0; mark < SNAPSHOTS; mark++) {
        await sql(`insert into marks values (${mark})`)
        taken.push({ writes: [...db.acknowledged], id: await takeSnapshot(hosts[0], 'db') })
      }
    })
    expect(db.interruptions()).toBe(0)
    for (const [mark, { id, writes }] of taken.entries()) {
      expect(await ctl('data', 'restore', 'db', id.slice(0, 8))).toContain('db is healthy')
      expect(await sql('select max(mark) from marks')).toBe(`${mark}`)
      expect(missingFrom(await db.writesOn(1), writes)).toEqual([])
      expect(await sql(BALANCED)).toBe('t')
      await sh(`${POSTGRES}/pg_amcheck --heapallindexed "$1"`, db.connectionTo(1))
    }
    expect(Number(await sql('select count(*) from pgbench_history'))).toBeGreaterThan(0)
  })

  test.runIf(FULL)('each snapshot of SQLite under load passes its integrity check', async () => {
    expectExit(await deployScript(box, hosts[0], 'lite', SQLITE_WRITER, { data: RARELY }), 0)
    const counts: number[] = []
    for (let taken = 0; taken < SNAPSHOTS; taken++) {
      const tar = join(box.dir, `lite-${taken}.tar`)
      await ctl('data', 'export', 'lite', tar, '--snapshot', await takeSnapshot(hosts[0], 'lite'))
      const check =
        'pragma integrity_check; select sum(balance), max(balance) = (select count(*) from log), max(balance) from accounts'
      const [verdict, sums] = (
        await sh('mkdir "$1.d"; tar -xf "$1" -C "$1.d"; sqlite3 "$1.d/db" "$2"', tar, check)
      ).split('\n')
      expect([verdict, sums]).toEqual(['ok', expect.stringMatching(/^0\|1\|\d+$/)])
      counts.push(Number(sums!.split('|')[2]))
    }
    expect(new Set(counts).size).toBe(SNAPSHOTS)
    await ctl('undeploy', 'lite')
  })

  test('rollback --with-data brings back the release and a dropped column, and can itself be undone', async () => {
    await sql("create table users (name text, email text); insert into users values ('ada', 'ada@example.com')")
    const preDeploy = "psql -c 'alter table users drop column email'"
    db.acknowledged.length = 0
    const [beforeDeploy, beforeRollback] = await db.underLoad(async () => {
      const beforeDeploy = [...db.acknowledged]
      expectExit(await db.deploy({ placement, data: RARELY, preDeploy }, '--version', 'v2'), 0)
      await sql("insert into users values ('grace')")
      const beforeRollback = [...db.acknowledged]
      expect(await ctl('rollback', 'db', '--with-data')).toMatch(
        /db on n1 goes back to snapshot \w+ of .*db:v1 runs on 1 host/s,
      )
      return [beforeDeploy, beforeRollback]
    })
    expect(await sql('select * from users')).toBe('ada|ada@example.com')
    const rolledBack = await db.writesOn(1)
    expect(missingFrom(rolledBack, beforeDeploy)).toEqual([])

    const undo = (await snapshotsOf(hosts[0], 'db')).findLast(({ reason }) => reason === 'restore')!
    expect(undo.release).toBe('db:v2')
    await ctl('data', 'restore', 'db', undo.id)
    expect(await sql('select * from users')).toBe('ada\ngrace')
    const undone = await db.writesOn(1)
    expect(missingFrom(undone, beforeRollback)).toEqual([])
    expect(missingFrom([...rolledBack, ...undone], db.acknowledged)).toEqual([])
    expect(await ctl('audit', 'list', 'n1', '--kind', 'data')).toMatch(/restored db from snapshot \w+ for db:v1/)
  })

  test('data.dump stores the output of pg_dump with no pause, and data.load reads it back', async () => {
    const data = { ...RARELY, dump: 'pg_dump --clean --table=users', load: 'psql --quiet -v ON_ERROR_STOP=1' }
    expectExit(await db.deploy({ placement, data }, '--version', 'v3'), 0)
    await sql("create table if not exists users (name text); truncate users; insert into users values ('ada')")
    const id = await takeSnapshot(hosts[0], 'db')
    expect((await snapshotsOf(hosts[0], 'db')).at(-1)).toMatchObject({ id, kind: 'dump', pauseMs: 0 })
    await sql("update users set name = 'nobody'")
    const pid = await sh('head -n 1 "$1"', dataOf(hosts[1]!, 'db', 'pg/postmaster.pid'))
    await ctl('data', 'restore', 'db')
    expect(await sql('select name from users')).toBe('ada')
    expect(await sh('head -n 1 "$1"', dataOf(hosts[1]!, 'db', 'pg/postmaster.pid'))).toBe(pid)

    const newest = async () => (await snapshotsOf(hosts[0], 'db')).at(-1)!
    await expect.poll(newest, SOON).toMatchObject({ reason: 'schedule', kind: 'dump' })
    const last = await newest()
    await sql('drop table users')
    const failed = await hosts[0].ctl('data', 'snapshot', 'db')
    expect(failed.stderr).toMatch(/data.dump failed: pg_dump: error: no matching tables/)
    expect((await newest()).id).toBe(last.id)
  })
})
