import { afterAll, beforeAll, expect, test } from 'vitest'
import type { MembersResult } from '../../../protocol/index.ts'
import { type Daemon, type Sandbox, sandbox } from '../../support/daemons.ts'
import { expectExit } from '../deploy/fleet.ts'
import { fleetWithDns, SOON, type TestApp, testApp } from './support.ts'

// Each of the three hosts has enough memory for only one of the two apps. The tests share state and run in order.

let box: Sandbox
let hosts: [Daemon, ...Daemon[]]
let database: TestApp
let worker: TestApp
let resources: { memory: string }
beforeAll(async () => {
  box = await sandbox()
  hosts = await fleetWithDns(box, 3)
  database = await testApp(box, hosts, 'database')
  worker = await testApp(box, hosts, 'worker')
  const { members } = await hosts[0].json<MembersResult>('members')
  resources = { memory: `${Math.floor((0.6 * members[0]!.memory!) / 2 ** 20)}M` }
})
afterAll(() => box.close())

const deploy = (app: TestApp, placement?: object) => app.deploy({ run: { ...app.run, resources }, placement })
const TOO_LITTLE = {
  code: 5,
  stderr: expect.stringMatching(/too little memory for worker.* n0 has .* beside database/),
}

test('rejects a deploy or scale that exceeds available memory before changing anything', async () => {
  expectExit(await deploy(database, { hosts: ['n0'] }), 0)
  expect(await deploy(worker)).toMatchObject(TOO_LITTLE)
  expect(await deploy(worker, { replicas: 3 })).toMatchObject(TOO_LITTLE)
  expect((await hosts[0].ctl('image', 'list')).stdout).not.toContain('worker')

  expectExit(await deploy(worker, { replicas: 2, failover: '1s' }), 0)
  expect(await worker.settlesOn(2)).toEqual([1, 2])
  expect(await hosts[1]!.ctl('scale', 'worker', '3')).toMatchObject(TOO_LITTLE)
})

test('leaves a replica unplaced, with a reason, until a host has enough memory', async () => {
  const pid = await worker.pidOn(2)
  hosts[2]!.kill('SIGKILL')
  await hosts[2]!.exited()
  process.kill(pid, 'SIGKILL')
  const reason = /1 of 2 replicas; no other host has the .* of memory that a replica needs: n0 has .* left/
  const printed = (command: string) => async () => (await hosts[0].ctl(command)).stdout.replaceAll(/\s+/g, ' ')
  await expect.poll(printed('status'), SOON).toMatch(reason)
  await expect.poll(printed('doctor'), SOON).toMatch(reason)
  expect(await worker.answering()).toEqual([1])

  expectExit(await hosts[0].ctl('undeploy', 'database'), 0)
  expect(await worker.settlesOn(2)).toEqual([0, 1])
})
