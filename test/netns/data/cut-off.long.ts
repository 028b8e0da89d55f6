import { spawn } from 'node:child_process'
import { readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { expect, onTestFinished, test } from 'vitest'
import {
  BALANCED,
  CREATE_WRITES,
  PGBENCH,
  PGBENCH_FLAGS,
  postgresDeployer,
  writesIn,
} from '../../process/data/postgres-app.ts'
import { holdersOfNewest, RARELY, succeeds, takeSnapshot } from '../../process/data/support.ts'
import { missingFrom } from '../../process/data/write-client.ts'
import { expectExit } from '../../process/deploy/fleet.ts'
import { appView, SOON } from '../../process/placement/support.ts'
import { sandbox } from '../../support/daemons.ts'
import { lacks } from '../../support/needs.ts'
import { createWorld, NAMESPACES } from '../../support/netns.ts'
import { addressOf, allSeeAlive, fleetOn, hostsOn } from '../support.ts'

/** Loads the host's own database, which it reaches even when cut off, and appends each acknowledged write to a file. */
const CLIENT = `
while sleep 1; do ${PGBENCH} ${PGBENCH_FLAGS.join(' ')} "$2"; done &
while sleep 0.2; do
  write="$1-$(date +%s%N)"
  psql -Xq "$2" -c "insert into writes values ('$write')" && echo "$write" >> "$3"
done`

const connectionTo = (host: number): string => `host=${addressOf(host)} user=postgres`

test.skipIf(lacks(...NAMESPACES, 'restic', PGBENCH))(
  'a host that is cut off stops writing before its database starts elsewhere, and reports its newer data when it returns',
  async () => {
    const world = createWorld()
    const box = await sandbox()
    onTestFinished(async () => {
      await box.close()
      world.close()
    })
    const hosts = hostsOn(world, world.lan(), 3)
    const daemons = await fleetOn(box, hosts, { group: 'web' })
    const office = daemons[0]!
    const sql = (host: number, text: string): string =>
      hosts[0]!.run('psql', '-XAtq', connectionTo(host), '-c', text).trim()
    const placement = { replicas: 1, hosts: ['n1', 'n2'], failover: '20s' }
    expectExit(await postgresDeployer(box, 'db', 5432)(office, { placement, data: RARELY }), 0)
    const [from, to] = (await appView(office, 'db')).hosts[0]!.name === 'n1' ? [1, 2] : [2, 1]
    hosts[0]!.run(PGBENCH, '--initialize', '--quiet', connectionTo(from))
    sql(from, CREATE_WRITES)

    // Both clients append to the same trace, which therefore has the order of all writes.
    const trace = join(box.dir, 'trace')
    writeFileSync(trace, '')
    for (const at of [from, to]) {
      const [program, ...args] = [...hosts[at]!.within, 'sh', '-c', CLIENT, 'sh', `n${at}`, connectionTo(at), trace]
      const { pid } = spawn(program!, args, { stdio: 'ignore', detached: true })
      onTestFinished(() => void process.kill(-pid!, 'SIGKILL'))
    }
    const writes = () => readFileSync(trace, 'utf8').split('\n').slice(0, -1)
    const writesTo = (host: number) => writes().filter(write => write.startsWith(`n${host}-`))
    const turns = () =>
      writes()
        .map(write => write.split('-')[0])
        .filter((name, at, all) => name !== all[at - 1])
    await expect.poll(() => writes().length, SOON).toBeGreaterThan(10)
    const inSnapshot = writes()
    await takeSnapshot(office, 'db')
    await expect.poll(() => holdersOfNewest(office, 'db'), SOON).toHaveLength(3)

    hosts[from]!.cable('eth0', 'down')
    const beforeCut = writes().length
    await expect.poll(turns, { ...SOON, timeout: 120_000 }).toEqual([`n${from}`, `n${to}`])
    expect(writesTo(from).length).toBeGreaterThan(beforeCut)

    hosts[from]!.cable('eth0', 'up')
    await allSeeAlive(daemons, 120)
    const list = () => succeeds(office, 'data', 'list', 'db')
    await expect.poll(list, SOON).toContain(`db has failed over from n${from}`)
    const kept = /keeps its newer data in (\S+)/.exec(await list())![1]
    expect(missingFrom(await writesIn(`${kept}/apps/db`), writesTo(from))).toEqual([])
    const expected = [...inSnapshot, ...writesTo(to)]
    expect(missingFrom(sql(to, 'table writes').split('\n'), expected)).toEqual([])
    expect(sql(to, BALANCED)).toBe('t')
    expect(turns()).toEqual([`n${from}`, `n${to}`])
  },
  600_000,
)
