import { readFileSync } from 'node:fs'
import { afterAll, beforeAll, expect, test } from 'vitest'
import { dataOf, deployScript, processesOf } from '../process/data/support.ts'
import { expectExit, untilAlive, webFleet } from '../process/deploy/fleet.ts'
import { appView, SOON } from '../process/placement/support.ts'
import { type Daemon, type Sandbox, sandbox } from '../support/daemons.ts'
import { BUILD_TIMEOUT_MS, buildRelease, V0_3 } from './old-build.ts'
import { operator } from './support.ts'

// The tests follow one app, in order. It is deployed by fleetd 0.3, which n2 still runs after the others have upgraded.
let box: Sandbox
let hosts: [Daemon, ...Daemon[]]
let row: string
const SCRIPT = '[ -e row ] || date +%N > row'
const deployOn = (placement: object) => deployScript(box, hosts[0], 'notes', SCRIPT, { placement })
const refusal = (message: RegExp) => ({ code: 5, stderr: expect.stringMatching(message) })
const rowOn = (index: number): string => readFileSync(dataOf(hosts[index]!, 'notes', 'row'), 'utf8')
async function upgrade(index: number): Promise<void> {
  hosts[index] = await hosts[index]!.restart({ program: undefined })
  await untilAlive(hosts[0], 3)
}

beforeAll(() => buildRelease(V0_3), BUILD_TIMEOUT_MS)
beforeAll(async () => {
  box = await sandbox()
  hosts = await webFleet(box, 3, () => ({ program: V0_3.fleetd }))
  expectExit(await deployOn({ hosts: ['n1'] }), 0)
  row = rowOn(1)
  await upgrade(0)
  await upgrade(1)
})
afterAll(() => box?.close())

test('a move to a host with fleetd 0.3 and an exclusive app are refused, and the app stays', async () => {
  await expect.poll(async () => (await appView(hosts[0], 'notes')).data?.hosts, SOON).toEqual(['n1'])
  expect(await hosts[0].ctl('move', 'notes', '--to', 'n2')).toMatchObject(refusal(/on n1 .*cannot move/))
  expect(await deployOn({ hosts: ['n1'], exclusive: true })).toMatchObject(refusal(/needs a newer fleetd/))
  expect(processesOf(hosts[1]!, 'notes')).not.toEqual([])
})

test('once all hosts have upgraded, the data that fleetd 0.3 stored moves', async () => {
  await upgrade(2)
  await expect.poll(async () => (await hosts[0].ctl('move', 'notes', '--to', 'n2')).code, SOON).toBe(0)
  expect(rowOn(2)).toBe(row)
})

test('leave of fleetctl 0.3 moves the data', async () => {
  expectExit(await deployOn({ replicas: 1, failover: 'never' }), 0)
  expectExit(await operator(V0_3.fleetctl, box, hosts[2]!).run('leave'), 0)
  await expect
    .poll(() => [0, 1].filter(at => processesOf(hosts[at]!, 'notes').length > 0).map(rowOn), SOON)
    .toEqual([row])
})
