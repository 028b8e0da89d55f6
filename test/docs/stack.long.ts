import { cpSync, readFileSync } from 'node:fs'
import { join, resolve } from 'node:path'
import { afterAll, beforeAll, describe, expect, test } from 'vitest'
import { FULL } from '../support/full.ts'
import { type Computer, type Office, office } from '../support/hosts.ts'
import { lacks } from '../support/needs.ts'
import { openPty } from '../support/pty.ts'
import { follow } from './follow.ts'
import { mustType, setUp } from './setup.ts'
import { STACK_NEEDS } from './stack-needs.ts'

// Runs the commands of docs/guides/stack.md on prod1. The hosts are Linux namespaces that use this machine's packages
// and are configured as `fleetctl host add` would configure them.

const ROOT = resolve(import.meta.dirname, '../..')
const NAMES = ['prod1', 'prod2', 'staging1']

describe.skipIf(lacks(...STACK_NEEDS))('examples/stack', () => {
  let hosts: Office
  let operator: Computer

  const type = (line: string, on = operator) => mustType(on, line)
  const sql = (group: string, query: string) => type(`fleetctl run shop-db --group ${group} -- psql -Atc "${query}"`)

  beforeAll(async () => {
    hosts = await office(NAMES)
    operator = hosts.computers.get('prod1')!
    cpSync(join(ROOT, 'examples/stack'), join(operator.home, 'examples/stack'), { recursive: true })
    await setUp(hosts, { fleet: NAMES, with: ['resolver', 'ingress'] })
  })
  afterAll(() => hosts?.close())

  test('every command of the guide succeeds with the output shown', { timeout: 900_000 }, async () => {
    const guide = readFileSync(join(ROOT, 'docs/guides/stack.md'), 'utf8')
    // A short run sends 40 orders a second.
    await follow(FULL ? guide : guide.replace('-c 20 -q 5', '-c 20 -q 2'), hosts.computers, { patience: 90 })
  })

  test('every request of the load test succeeded and created exactly one order', async () => {
    const report = readFileSync(join(operator.home, 'load.txt'), 'utf8')
    console.log(report.match(/^\s*(Total|Slowest|Requests\/sec):.*/gm)?.join('\n'))
    expect(report).not.toContain('Error distribution')
    const orders = await sql('prod', 'SELECT count(*) FROM orders_order')
    expect(report.match(/\[\d+\]\s+\d+ responses/g)).toEqual([`[201]\t${orders} responses`])
    expect(Number(orders)).toBeGreaterThan(1_000)
  })

  test('preDeploy ran once for each deploy, and did not run for the rollback', async () => {
    const read = (name: string) =>
      type('cat /var/lib/fleetd/layers/shop-web/jobs/preDeploy.log 2>&- || :', hosts.computers.get(name))
    const production = (await read('prod1')) + (await read('prod2'))
    expect(production.match(/Running migrations/g)).toHaveLength(3)
    expect(production.match(/Applying orders.0002_note/g)).toHaveLength(1)
    expect((await read('staging1')).match(/Running migrations/g)).toHaveLength(2)
  })

  test('staging and production use only their own database', async () => {
    const hostsIn = (group: string) =>
      sql(
        group,
        'SELECT taken_by FROM orders_order UNION SELECT shipped_by FROM orders_order WHERE shipped_by IS NOT NULL ORDER BY 1',
      )
    expect([await hostsIn('prod'), await hostsIn('staging')]).toEqual(['prod1\nprod2', 'staging1'])
    expect(await sql('staging', 'SELECT count(*) FROM orders_order')).toBe('1')
  })

  test.runIf(FULL)('no database listens on a public address, and only its own stack reaches it', async () => {
    const listening = async (name: string) =>
      (await type('ss -Hltn sport = :5432', hosts.computers.get(name))).match(/\S+(?=:5432)/g)
    const [prod1, prod2, staging1] = await Promise.all(NAMES.map(listening))
    const isPrivate = [expect.stringMatching(/^10\./)]
    const prod = [...(prod1 ?? []), ...(prod2 ?? [])]
    expect([prod, staging1]).toEqual([isPrivate, isPrivate])
    const probe = `/usr/lib/postgresql/15/bin/pg_isready --timeout 2 --username shop --host ${prod[0]}`
    const from = async (app: string, group: string) =>
      (await operator.type(`fleetctl run ${app} --group ${group} -- ${probe}`)).output
    expect(await from('shop-web', 'prod')).toContain('accepting connections')
    expect(await from('shop-web', 'staging')).toContain('no response')
    expect(await from('ingress', 'prod')).toContain('no response')
  })

  test.runIf(FULL)('a deploy gives the database a new password', async () => {
    await type(`echo "it's new" | fleetctl secret set PGPASSWORD --group staging`)
    await type('fleetctl deploy examples/stack/db.yaml --env staging --version v1')
    expect(await sql('staging', 'SELECT count(*) FROM orders_order')).toBe('1')
  })

  test('fleetctl run gives a psql prompt in a terminal', async () => {
    const pty = openPty(operator.commandLine('fleetctl run shop-db --group staging -- psql'))
    await pty.until(/postgres=# $/)
    // Tab completion works only if psql receives each keystroke as it is typed.
    pty.type('SELECT shipped_by FROM orders_o\t')
    await pty.until(/rder/)
    pty.type(';\r')
    await pty.until(/staging1[\s\S]*\(1 row\)[\s\S]*postgres=# $/)
    pty.type('\x04')
    expect(await pty.ended()).toBe(0)
  })
})
