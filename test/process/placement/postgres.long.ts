import { execFileSync } from 'node:child_process'
import { existsSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { expect, onTestFinished, test } from 'vitest'
import { APP_DATA } from '../../../daemon/base/state/index.ts'
import { sandbox } from '../../support/daemons.ts'
import { ability, lacks } from '../../support/needs.ts'
import { freePort } from '../../support/ports.ts'
import { addressOf, deploy, expectExit, writeFiles } from '../deploy/fleet.ts'
import { appView, fleetWithDns, inDns, SOON, testApp } from './support.ts'

const POSTGRESQL = ability("Debian's postgresql", 'ls /usr/lib/postgresql/*/bin/initdb')
const START = `
PATH=$(ls -d /usr/lib/postgresql/*/bin | tail -n 1):$PATH
[ -e "$PGDATA/PG_VERSION" ] || initdb --auth trust --username postgres --no-sync --no-locale
echo 'host all all 127.0.0.0/8 trust' > "$PGDATA/pg_hba.conf"
exec postgres -h "$FLEET_ADDRESS" -k ''
`

test.skipIf(lacks(POSTGRESQL, 'psql'))(
  'a single PostgreSQL replica does not move away from its data when its host is drained or dies',
  async () => {
    const box = await sandbox()
    onTestFinished(() => box.close())
    const hosts = await fleetWithDns(box, 4)
    const port = await freePort()
    const run = {
      command: 'exec sh -e start.sh',
      env: { PGDATA: `\${FLEET_DATA}/pg`, PGPORT: port },
      checks: [{ exec: 'pg_isready -h "$FLEET_ADDRESS" -U postgres', interval: '500ms', timeout: '5s' }],
      services: { postgres: { port } },
    }
    const directory = writeFiles(join(box.dir, 'apps/postgres'), { 'start.sh': START })
    const names = ['n1', 'n2', 'n3']
    expectExit(
      await deploy(hosts[0], directory, { name: 'postgres', run, placement: { replicas: 1, hosts: names } }),
      0,
    )
    expect((await appView(hosts[0], 'postgres')).placement).toMatchObject({ replicas: 1, failover: null })
    const listed = (): Promise<number[]> => inDns(hosts[0], 'postgres')
    await expect.poll(listed, SOON).toHaveLength(1)
    const [home] = (await listed()) as [number]
    const sql = (command: string): string =>
      execFileSync('psql', [`postgres://postgres@${addressOf(home)}:${port}`, '-Atc', command], { encoding: 'utf8' })
    const dataOn = (host: number): string => join(hosts[host]!.dir, APP_DATA, 'postgres/pg')
    sql('create table orders as select 42 as id')

    expectExit(await hosts[0].ctl('node', 'drain', `n${home}`, '--reason', 'maintenance'), 0)
    await expect.poll(listed, SOON).toEqual([])
    expectExit(await hosts[0].ctl('node', 'undrain', `n${home}`), 0)

    // Use a worker with the default failover, on the same host, as a control. If the database has not moved by the time
    // the worker has, the database does not fail over.
    const worker = await testApp(box, hosts, 'worker')
    expectExit(await worker.deploy({ placement: { replicas: 1, hosts: [`n${home}`] } }), 0)
    expectExit(await worker.deploy({ placement: { replicas: 1, hosts: names } }), 0)
    expect(await worker.settlesOn(1)).toEqual([home])
    hosts[home]!.kill('SIGKILL')
    await hosts[home]!.exited()
    process.kill(await worker.pidOn(home), 'SIGKILL')
    process.kill(Number.parseInt(readFileSync(join(dataOn(home), 'postmaster.pid'), 'utf8'), 10), 'SIGQUIT')
    await expect.poll(worker.answering, SOON).toEqual([])
    await expect.poll(worker.answering, { timeout: 100_000, interval: 500 }).toHaveLength(1)
    expect((await appView(hosts[0], 'postgres')).hosts).toMatchObject([{ name: `n${home}`, reachable: false }])
    expect(await listed()).toEqual([])

    hosts[home] = await hosts[home]!.restart()
    await expect.poll(listed, SOON).toEqual([home])
    await expect.poll(() => sql('select id from orders'), SOON).toBe('42\n')
    expect([...hosts.keys()].filter(host => existsSync(dataOn(host)))).toEqual([home])
  },
)
