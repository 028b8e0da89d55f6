import { afterAll, beforeAll, expect, test } from 'vitest'
import { type Daemon, type Sandbox, sandbox } from '../../support/daemons.ts'
import { expectExit } from '../deploy/fleet.ts'
import { fleetWithDns, SOON, type TestApp, testApp } from './support.ts'

// n0 has the worker's port, and n1 has the api's port and the most apps. The tests share state and run in order.

const ONE_REPLICA = { replicas: 1, failover: '1s' }

let box: Sandbox
let hosts: [Daemon, ...Daemon[]]
let worker: TestApp
let api: TestApp
beforeAll(async () => {
  box = await sandbox()
  hosts = await fleetWithDns(box, 3)
  const deployed = async (name: string, placement: object, port?: number): Promise<TestApp> => {
    const app = await testApp(box, hosts, name, port)
    expectExit(await app.deploy({ placement }), 0)
    return app
  }
  const shop = await deployed('shop', { hosts: ['n0'] })
  const blog = await deployed('blog', { hosts: ['n1'] })
  await deployed('wiki', { hosts: ['n1'] })
  worker = await deployed('worker', ONE_REPLICA, shop.port)
  api = await deployed('api', { ...ONE_REPLICA, hosts: ['n1', 'n2'] }, blog.port)
})
afterAll(() => box.close())

test('deploys to the host where the port is free, and refuses more replicas than there are such hosts', async () => {
  const mail = await testApp(box, hosts, 'mail', worker.port)
  expectExit(await mail.deploy({ placement: ONE_REPLICA }), 0)
  expect(await mail.settlesOn(1)).toEqual([1])
  expect(await hosts[0].ctl('scale', 'mail', '2')).toMatchObject({
    code: 5,
    stderr: expect.stringContaining(`n0: app shop already uses port ${worker.port};`),
  })
  expectExit(await hosts[0].ctl('undeploy', 'mail'), 0)
})

test('a replica fails over to a host where its port is free, or status and doctor name the port', async () => {
  const pids = [await worker.pidOn(2), await api.pidOn(2)]
  hosts[2]!.kill('SIGKILL')
  await hosts[2]!.exited()
  for (const pid of pids) process.kill(pid, 'SIGKILL')
  expect(await worker.settlesOn(1)).toEqual([1])

  const reason = `api in web has 0 of 1 replica; other hosts have its port in use: app blog uses port ${api.port} on n1`
  const printed = (command: string) => async () => (await hosts[0].ctl(command)).stdout.replaceAll(/\s+/g, ' ')
  await expect.poll(printed('status'), SOON).toContain(reason)
  await expect.poll(printed('doctor'), SOON).toContain(reason)
})
