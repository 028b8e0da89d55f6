import { cpSync } from 'node:fs'
import { join, resolve } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { afterAll, beforeAll, describe, expect, test } from 'vitest'
import { BALANCED, POSTGRES } from '../process/data/postgres-app.ts'
import { writeFiles } from '../process/deploy/fleet.ts'
import { type Computer, type Office, office } from '../support/hosts.ts'
import { lacks } from '../support/needs.ts'
import { mustType, setUp } from './setup.ts'
import { STACK_NEEDS } from './stack-needs.ts'

// Runs examples/stack under orders and pgbench, replaces each of its hosts, and then loses the database's.

const NAMES = ['prod1', 'prod2', 'prod3', 'prod4', 'prod5', 'prod6']
const SOON = { timeout: 90_000, interval: 500 }
const FAILOVER_MS = 20_000
const PGBENCH = `stack: shop
name: pgbench
group: prod
source: .
run:
  command: psql -c 'table pgbench_branches' || pgbench --initialize --quiet; while :; do pgbench --no-vacuum --time 600 --rate 50; sleep 0.5; done
  env: { PATH: "${POSTGRES}:/usr/bin:/bin", PGHOST: db, PGUSER: shop, PGDATABASE: postgres }
  secrets: [PGPASSWORD]
placement: { replicas: 1 }
rollout: { minHealthy: 1s }
`

describe.skipIf(lacks(...STACK_NEEDS, 'restic'))('throwing away every host', { timeout: 600_000 }, () => {
  let site: Office
  let members: string[]
  /** The ids of the orders that the shop has confirmed. */
  let orders: number[] = []
  const host = (name: string): Computer => site.computers.get(name)!
  const type = (line: string, on = members[0]!) =>
    mustType(host(on), `export FLEETCTL_KEY=/media/usb/operator.key; ${line}`)
  const sql = (query: string) => type(`fleetctl run shop-db -- psql -Atc "${query}"`)
  const databaseHost = async (): Promise<string> =>
    JSON.parse(await type('fleetctl status shop-db --format json')).apps[0].hosts.find(
      ({ health }: { health: string }) => health === 'passing',
    )?.name
  const missing = async (ids: readonly number[]) => {
    const stored = new Set((await sql('SELECT id FROM orders_order')).split('\n').map(Number))
    return ids.filter(id => !stored.has(id))
  }
  const destroy = async (name: string) => {
    await host(name).powerOff()
    await mustType(host(name), 'rm -rf /var/lib/fleetd')
  }

  /** Orders through the newest member while `work` runs, and until the shop has confirmed more orders afterwards. */
  async function underLoad(work: () => Promise<void>): Promise<void> {
    let isOver = false
    const order = 'curl -sk --max-time 3 --connect-to ::$HOSTNAME: --data "" https://shop.example.com/orders'
    const client = async () => {
      for (; !isOver; await sleep(50)) {
        const { output } = await host(members.at(-1)!).type(`for _ in 1 2 3 4 5; do ${order} || :; done`)
        orders.push(...[...output.matchAll(/\{"id": (\d+)\}/g)].map(([, id]) => Number(id)))
      }
    }
    const serves = () => expect.poll(() => orders.length, SOON).toBeGreaterThan(orders.length + 10)
    const ordering = client()
    try {
      await serves()
      await work()
      await serves()
    } finally {
      isOver = true
      await ordering
    }
  }

  beforeAll(async () => {
    site = await office(NAMES)
    members = NAMES.slice(0, 3)
    const { home } = host('prod1')
    cpSync(resolve(import.meta.dirname, '../../examples/stack'), join(home, 'stack'), { recursive: true })
    writeFiles(join(home, 'pgbench'), { 'deploy.yaml': PGBENCH })
    await setUp(site, { fleet: members, with: ['resolver', 'ingress'] })
    await type(`cp "$(find ~ /var/lib/fleetd -name operator.key)" /media/usb
      echo a-long-password | fleetctl secret set PGPASSWORD --group prod
      fleetctl deploy stack/db.yaml --env production
      fleetctl deploy stack/web.yaml --env production --caddy examples/ingress/caddy
      fleetctl deploy stack/worker.yaml --env production
      fleetctl deploy pgbench
      cp -r stack /media/usb`)
  }, 400_000)
  afterAll(() => site?.close())

  test('each host is replaced with nothing but a join and a leave, and no order is lost', async () => {
    await underLoad(async () => {
      for (const next of NAMES.slice(3)) {
        await host(next).daemon(`fleetd --join ${await type('fleetctl invite --group prod 2>/dev/null')}`)
        await expect
          .poll(() => type('fleetctl ps', next), SOON)
          .toMatch(new RegExp(`shop-web +prod +${next} .* passing`))
        members.push(next)
        const old = members.shift()!
        console.log(await type('fleetctl leave', old))
        await destroy(old)
      }
    })
    expect(members).toContain(await databaseHost())
    expect(new Set(orders).size).toBe(orders.length)
    expect(await missing(orders)).toEqual([])
    expect(await sql(BALANCED)).toBe('t')
    expect(Number(await sql('SELECT count(*) FROM pgbench_history'))).toBeGreaterThan(100)
    console.log(`${orders.length} orders`)
  })

  test("when the database's host vanishes, another serves it from the newest snapshot", async () => {
    await type(`cd /media/usb/stack; sed -i 's/replicas: 1/&, failover: ${FAILOVER_MS}ms/' db.yaml
      echo 'data: { snapshots: { every: 1h } }' >> db.yaml; fleetctl deploy db.yaml --env production`)
    const lost = await databaseHost()
    members = [lost, ...members.filter(name => name !== lost)]
    let inSnapshot: number[] = []
    await underLoad(async () => {
      inSnapshot = [...orders]
      await type('fleetctl data snapshot shop-db')
      await destroy(members.shift()!)
      const began = performance.now()
      await expect.poll(databaseHost, SOON).toBeOneOf(members)
      console.log(`the database served again after ${Math.round(performance.now() - began)} ms`)
      orders = []
    })
    expect(await missing([...inSnapshot, ...orders])).toEqual([])
    expect(await sql(BALANCED)).toBe('t')
  })
})
