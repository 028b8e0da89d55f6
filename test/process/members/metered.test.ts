import { afterAll, beforeAll, expect, test } from 'vitest'
import { growth, scrape, total } from '../../../bench/fleet/counters.ts'
import { type Daemon, type Sandbox, sandbox } from '../../support/daemons.ts'
import { membersAt } from '../../support/http.ts'
import { deployOf, POLL } from '../apps/support.ts'
import { deploy, expectExit, untilAlive } from '../deploy/fleet.ts'

// The device is the only host of group web. Its polls are an hour apart, so whatever it learns here was passed on to it.

let box: Sandbox
let [first, second, device] = [] as Daemon[]
beforeAll(async () => {
  box = await sandbox()
  ;[first, second] = await box.fleet(2, () => ({ group: 'shore' }))
  const { token } = await first.json('invite', '--group', 'web', '--class', 'intermittent')
  device = await box.start({ name: 'kiosk', class: 'intermittent', flags: ['--metered'], join: [token] })
  await untilAlive(first, 3)
})
afterAll(() => box?.close())

const onDevice = async (name: string) => (await membersAt(device)).find(member => member.name === name)!
const versionOnDevice = async () => (await onDevice('kiosk')).layers.map(({ version, state }) => `${version} ${state}`)

test('deploys and a rollback reach a metered device, which keeps one link', async () => {
  for (const version of ['v1', 'v2']) expectExit(await second.ctl(...deployOf(box, 'menu', version)), 0)
  expectExit(await first.ctl('rollback', 'menu'), 0)
  expect(await versionOnDevice()).toEqual(['menu:v1 running'])
  await expect.poll(async () => total(await scrape(device), 'fleet_links'), POLL).toBe(1)
  expect((await membersAt(second)).filter(({ metered }) => metered).map(({ name }) => name)).toEqual(['kiosk'])
})

test("it gets events and other hosts' tags, and its own reach them", async () => {
  expectExit(await second.ctl('event', 'closing'), 0)
  expectExit(await second.ctl('tags', '--set', 'rack=7'), 0)
  expectExit(await device.ctl('tags', '--set', 'floor=2'), 0)
  await expect.poll(async () => (await onDevice('n1')).tags, POLL).toEqual({ rack: '7' })
  for (const host of [first, second])
    await expect.poll(() => membersAt(host), POLL).toContainEqual(expect.objectContaining({ tags: { floor: '2' } }))
  await expect.poll(async () => (await device.ctl('events')).stdout, POLL).toContain('closing')
})

test("it gets neither the health reports nor the ledger of another group's deploy", async () => {
  const before = await Promise.all([device, second].map(scrape))
  const file = { name: 'shop', group: 'shore', run: { command: 'exec sleep 3600' } }
  expectExit(await deploy(first, `${box.dir}/shop`, file), 0)
  const after = await Promise.all([device, second].map(scrape))
  const [atDevice, atHost] = after.map((samples, at) =>
    total(growth(before[at], samples), 'fleet_gossip_messages_total{topic="deltas"}'),
  )
  expect([atDevice, atHost > 0]).toEqual([0, true])
})
