import { join } from 'node:path'
import { afterAll, beforeAll, expect, test } from 'vitest'
import type { NotifyTargetView } from '../../../protocol/index.ts'
import type { Receiver } from '../../daemon/alerts/receivers.ts'
import { type Daemon, type Sandbox, sandbox } from '../../support/daemons.ts'
import { getJson } from '../../support/http.ts'
import { eventually } from '../../support/wait.ts'
import { deploy, expectExit } from '../deploy/fleet.ts'
import { appView, SOON } from '../placement/support.ts'
import { addReceiver, admittedFleet, changesAt, expectNoRepeats, untilChange } from './fleet.ts'

// The tests follow one another: the first sender dies, then a second host, and then both return.

let box: Sandbox
/** In the order in which they report and send. */
let hosts: [Daemon, Daemon, Daemon]
let receiver: Receiver
const targetAt = async (host: Daemon) =>
  (await getJson<{ targets: NotifyTargetView[] }>(host, '/v1/notifications')).targets[0]!

beforeAll(async () => {
  box = await sandbox()
  const started = await admittedFleet(box, [{}, {}, {}])
  receiver = await addReceiver(started[0], 'json')
  hosts = (await targetAt(started[0])).senders.map(name => started.find(each => each.name === name)) as typeof hosts
  const voters = async () => (await getJson<{ voters: object[] }>(hosts[2], '/v1/ledger/web')).voters
  await eventually('three voters', async () => (await voters()).length === 3)
})
afterAll(async () => {
  receiver.close()
  await box.close()
})

test('the death of the host that would have sent the alert is reported, with its failover and its lost job', async () => {
  const [first, , last] = hosts
  const deployApp = (name: string, file: object) =>
    deploy(last, join(box.dir, name), { name, group: 'web', run: { command: 'exec sleep 1000' }, ...file })
  const jobs = { backup: { command: 'exec sleep 1000', schedule: '0 3 1 1 *' } }
  expectExit(await deployApp('db', { jobs, placement: { hosts: [first.name] } }), 0)
  for (const names of [[first.name], [first.name, last.name]])
    expectExit(await deployApp('worker', { placement: { replicas: 1, hosts: names, failover: '3s' } }), 0)
  void last.ctl('jobs', 'run', 'db', 'backup')
  await expect.poll(() => getJson(last, '/v1/jobs/web/db'), SOON).toMatchObject({ jobs: [{ runs: [{ end: null }] }] })

  const began = Date.now()
  first.kill('SIGKILL')
  const [down, failover, job, app] = await Promise.all(
    (['host-down', 'failover', 'job-failing', 'app-failing'] as const).map(kind => untilChange(receiver, { kind })),
  )
  console.log(
    changesAt(receiver)
      .map(({ kind, arrivedAt }) => `${kind} after ${arrivedAt - began} ms`)
      .join(', '),
  )
  expect(down).toMatchObject({ hosts: [first.name], remedy: expect.stringContaining(`force-leave ${first.name}`) })
  expect(failover!.summary).toBe(`worker in web failed over from ${first.name} to ${last.name}`)
  expect(job!.cause).toContain(`${first.name} went down during the run`)
  expect(app!.summary).toBe('db in web runs on no host')
  expect((await appView(last, 'db')).problems).toMatchObject([{ code: 'job-lost', severity: 'problem' }])
  await untilChange(receiver, { id: failover!.id, status: 'resolved' })
})

test('the last host reports the lost quorum, and keeps trying across its own restart', async () => {
  receiver.fault = () => ({ status: 500 })
  hosts[1].kill('SIGKILL')
  await expect
    .poll(async () => (await targetAt(hosts[2])).problem, { ...SOON, timeout: 60_000, interval: 1_000 })
    .toContain('answered 500')
  expect((await hosts[2].ctl('doctor')).stdout).toContain('notification target webhook')
  hosts[2] = await hosts[2].restart()
  receiver.fault = undefined
  const lost = await untilChange(receiver, { kind: 'quorum-lost', status: 'firing' })
  expect(lost).toMatchObject({ fromMinority: true, cause: expect.stringContaining('1 of its 3 voters') })
  await untilChange(receiver, { kind: 'host-down', hosts: [hosts[1].name] })
})

test('the hosts that return say that it is over, and repeat nothing', async () => {
  for (const at of [0, 1]) hosts[at] = await hosts[at]!.restart()
  const opened = changesAt(receiver).filter(({ kind }) => kind !== 'job-failing')
  for (const { id } of opened) await untilChange(receiver, { id, status: 'resolved' })
  expectNoRepeats(receiver)
  const firing = changesAt(receiver).flatMap(({ status, kind }) => (status === 'firing' ? kind : []))
  expect(firing.sort()).toEqual(['app-failing', 'failover', 'host-down', 'host-down', 'job-failing', 'quorum-lost'])
  expect((await targetAt(hosts[0])).problem).toBeNull()
})
