import { chmodSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { setTimeout } from 'node:timers/promises'
import { afterAll, afterEach, beforeAll, expect, test } from 'vitest'
import { type Daemon, type Sandbox, sandbox } from '../../support/daemons.ts'
import { FULL } from '../../support/full.ts'
import { fetchFrom, membersAt } from '../../support/http.ts'
import { freePort } from '../../support/ports.ts'
import { addressOf, bodyAt, deploy, expectExit, PATIENT, untilAlive, webFleet, writeFiles } from '../deploy/fleet.ts'
import { appView } from './support.ts'

// n0, n1 and n2 are in zone a, and n3 is in zone b.

const SOON = { timeout: 60_000, interval: 250 }

/** Notes each start. While a file names its address or `all`, it exits, or fails its check. SIGUSR2 deadlocks it. */
const SERVER = `
const fs = require('node:fs')
const { FLEET_ADDRESS, PORT, STATE } = process.env
const has = name => [FLEET_ADDRESS, 'all'].some(host => fs.existsSync(STATE + '/' + name + '-' + host))
fs.appendFileSync(STATE + '/starts', FLEET_ADDRESS + '\\n')
if (has('exit')) process.exit(1)
process.on('SIGUSR2', () => {
  console.log('waiting for the lock')
  Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0)
})
require('node:http').createServer((_, reply) => {
  if (has('exit')) process.exit(1)
  reply.writeHead(has('fail') ? 500 : 200).end(String(process.pid))
}).listen(PORT, FLEET_ADDRESS)
`

let box: Sandbox
let hosts: [Daemon, ...Daemon[]]
const deployedApps: string[] = []
beforeAll(async () => {
  box = await sandbox()
  hosts = await webFleet(box, 4, index => ({ zone: index < 3 ? 'a' : 'b' }))
})
afterEach(async () => {
  for (const name of deployedApps.splice(0)) expectExit(await hosts[0].ctl('undeploy', name), 0)
})
afterAll(() => box.close())

async function deployed(name: string, placement: object, settings: object = {}) {
  const [port, state] = [await freePort(), writeFiles(join(box.dir, 'state', name), { starts: '' })]
  chmodSync(join(state, 'starts'), 0o666)
  const directory = writeFiles(join(box.dir, 'apps', name), { 'server.cjs': SERVER })
  const checks = [{ http: `http://\${FLEET_ADDRESS}:${port}/`, interval: '500ms', timeout: '2s', failures: 1 }]
  const command = 'exec node server.cjs'
  const run = { command, env: { PORT: port, STATE: state }, checks, stopTimeout: '500ms', ...settings }
  const file = { name, group: 'web', run, placement, rollout: { ...PATIENT, deadline: '15s' } }
  const redeploy = async (): Promise<void> => expectExit(await deploy(hosts[0], directory, file), 0)
  await redeploy()
  deployedApps.push(name)
  const indexOf = (host: string): number => Number(host.slice(1))
  return {
    redeploy,
    starts: (): string[] => readFileSync(join(state, 'starts'), 'utf8').split('\n').slice(0, -1),
    pidOn: async (host: number): Promise<number> => Number(await bodyAt(host, port)),
    /** Returns a function that repairs the fault. */
    cause(fault: 'exit' | 'fail', host?: number): () => void {
      const marker = join(state, `${fault}-${host === undefined ? 'all' : addressOf(host)}`)
      writeFileSync(marker, '')
      return () => rmSync(marker)
    },
    /** The hosts that have a replica, if all of them are healthy. */
    async healthyOn(): Promise<number[] | undefined> {
      const { hosts: listed, healthy, assigned } = await appView(hosts[0], name)
      return healthy === assigned && healthy === listed.length
        ? listed.map(host => indexOf(host.name)).sort()
        : undefined
    },
    problems: async () => (await appView(hosts[0], name)).problems?.map(({ code }) => code) ?? [],
  }
}

const status = async (): Promise<string> => (await hosts[0].ctl('status')).stdout.replaceAll(/\s+/g, ' ')

async function kill(host: number): Promise<void> {
  hosts[host]!.kill('SIGKILL')
  await hosts[host]!.exited()
}

test('a program that deadlocks is restarted by default, with evidence, an audit entry and a warning', async () => {
  const app = await deployed('hangs', { replicas: 1, hosts: ['n1'], failover: '2s' })
  const exempt = await deployed('exempt', { replicas: 1, hosts: ['n1'], failover: '2s' }, { restartAfter: 'never' })
  const pids = [await exempt.pidOn(1), await app.pidOn(1)]
  for (const pid of pids) process.kill(pid, 'SIGUSR2')
  await expect.poll(app.starts, SOON).toHaveLength(2)
  await expect.poll(app.healthyOn, SOON).toEqual([1])
  expect(await app.pidOn(1)).not.toBe(pids[1])

  expect(await status()).toMatch(/the program was restarted \S+ ago, because it kept failing check http/)
  const { evidence } = JSON.parse((await fetchFrom(hosts[0].socket, '/v1/evidence')).body)
  expect(evidence).toMatchObject([{ name: 'n1', layer: 'hangs', cause: 'failed' }])
  expect((await hosts[0].ctl('evidence', 'get', evidence[0].digest)).stdout).toContain('waiting for the lock')
  expect((await hosts[0].ctl('audit', 'list', 'n1', '--kind', 'restarted')).stdout).toContain('hangs')
  expect(exempt.starts()).toHaveLength(1)
})

test('a replica that keeps exiting on one host moves, unless it has data', async () => {
  const command = 'echo row > "$FLEET_DATA/rows"; exec node server.cjs'
  const database = await deployed('database', { replicas: 1, failover: '1s' }, { command })
  const app = await deployed('exits', { replicas: 1, failover: '2s' })
  const [[withData], [from]] = [(await database.healthyOn())!, (await app.healthyOn())!]
  database.cause('exit', withData)
  await expect.poll(database.problems, SOON).toEqual(['cannot-move'])
  app.cause('exit', from)
  await expect.poll(app.healthyOn, SOON).toEqual([expect.toSatisfy(host => host !== from)])
  expect(new Set(database.starts())).toEqual(new Set([addressOf(withData!)]))
})

test.runIf(FULL)(
  'an app that fails everywhere tries two other hosts at most, and is one replica again afterwards',
  async () => {
    const single = await deployed('single', { replicas: 1, failover: '1s' }, { restartAfter: 'never' })
    const pair = await deployed('pair', { replicas: 2, failover: '3s' }, { restartAfter: 'never' })
    const before = await pair.healthyOn()
    const repairs = [single.cause('fail'), pair.cause('fail')]
    await expect.poll(single.problems, SOON).toEqual(['fails-everywhere'])
    expect(await status()).toContain('it fails on every host that it has tried')
    for (const repair of repairs) repair()
    await expect.poll(single.healthyOn, SOON).toHaveLength(1)
    expect(single.starts()).toHaveLength(3)
    expect(new Set(single.starts()).size).toBe(3)
    await expect.poll(pair.healthyOn, SOON).toEqual(before)
    expect(pair.starts()).toHaveLength(2)
  },
)

test.runIf(FULL)(
  'a replica leaves a host that is in a boot loop, although that is never down for the failover time',
  async () => {
    const app = await deployed('boots', { replicas: 1, hosts: ['n2', 'n3'], failover: '15s' })
    const [from] = (await app.healthyOn()) as [number]
    const isFailed = async (): Promise<boolean> =>
      (await membersAt(hosts[0])).some(({ name, status }) => name === `n${from}` && status === 'failed')
    const hasMoved = (): boolean => app.starts().some(address => address !== addressOf(from))
    while (!hasMoved()) {
      const pid = await app.pidOn(from)
      await kill(from)
      process.kill(pid, 'SIGKILL')
      await expect.poll(isFailed, SOON).toBe(true)
      // The time that the host takes to boot.
      await setTimeout(2_000)
      hosts[from] = await hosts[from]!.restart()
      await expect.poll(async () => hasMoved() || (await app.healthyOn()) !== undefined, SOON).toBe(true)
      await expect.poll(() => app.pidOn(from), SOON).not.toBe(pid)
    }
    await expect.poll(app.healthyOn, SOON).toEqual([from === 2 ? 3 : 2])
    expect(hosts.map(host => host.log()).join()).toContain(`because it has kept failing on n${from}`)
  },
)

test.runIf(FULL)('after a zone has returned, status says so, and a deploy or scale spreads the replicas', async () => {
  const placement = { replicas: 2, failover: '1s' }
  const [web, api] = [await deployed('web', placement), await deployed('api', placement)]
  const pids = [await web.pidOn(3), await api.pidOn(3)]
  await kill(3)
  for (const pid of pids) process.kill(pid, 'SIGKILL')
  const inZoneA = expect.toSatisfy(host => host < 3)
  for (const app of [web, api]) await expect.poll(app.healthyOn, SOON).toEqual([inZoneA, inZoneA])
  expect(await web.problems()).toEqual([])

  hosts[3] = await hosts[3]!.restart()
  await untilAlive(hosts[0], 4)
  for (const app of [web, api]) await expect.poll(app.problems, SOON).toEqual(['not-spread'])
  expect(await status()).toContain('all 2 replicas are in zone a, although zone b has room')
  await web.redeploy()
  expectExit(await hosts[0].ctl('scale', 'api', '2'), 0)
  for (const app of [web, api]) {
    await expect.poll(app.healthyOn, SOON).toEqual([inZoneA, 3])
    expect(await app.problems()).toEqual([])
  }
})
