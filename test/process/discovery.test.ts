import { Resolver } from 'node:dns/promises'
import { rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { afterAll, beforeAll, expect, test } from 'vitest'
import { stringify } from 'yaml'
import type {
  AuditList,
  HostPromiseView,
  MemberView,
  PromisesView,
  ServiceInstance,
  Why,
} from '../../protocol/index.ts'
import { documentedMetrics } from '../docs/metrics.ts'
import { type Daemon, type Sandbox, sandbox } from '../support/daemons.ts'
import { fetchFrom } from '../support/http.ts'
import { eventually } from '../support/wait.ts'

let box: Sandbox
let first: Daemon
let second: Daemon

beforeAll(async () => {
  box = await sandbox()
  const config = join(box.dir, 'services.yaml')
  // One service is healthy while a file exists. The other has no layer and no check.
  const check = { name: 'there', exec: `test -e ${box.dir}/well`, interval: '50ms', failures: 1 }
  writeFileSync(join(box.dir, 'well'), '')
  writeFileSync(
    config,
    stringify({ services: { shop: { port: 8080, weight: 7, checks: [check] }, ntp: { port: 123, protocol: 'udp' } } }),
  )
  const mount = { exec: `test -e ${box.dir}/mounted`, interval: '50ms', timeout: '10s', failures: 1 }
  const promises = join(box.dir, 'promises.yaml')
  writeFileSync(join(box.dir, 'mounted'), '')
  writeFileSync(
    promises,
    stringify({ promises: { mount: { ...mount, repair: `echo mounting; touch ${box.dir}/mounted` } } }),
  )
  ;[first, second] = (await box.fleet(2, index => ({
    group: 'web',
    flags: index === 0 ? ['--dns', '127.0.0.1:0', '--config', promises] : ['--config', config],
  }))) as [Daemon, Daemon]
})
afterAll(() => box.close())

test('exports exactly the documented metrics', async () => {
  const { status, body } = await eventually('the promise to have been kept for a while', async () => {
    const found = await fetchFrom(first.socket, '/metrics')
    return found.body.includes('fleet_promise_kept_ratio{promise="mount"} 1') && found
  })
  expect(status).toBe(200)
  const help = new Map([...body.matchAll(/^# HELP (\w+) (.+)$/gm)].map(([, name, text]) => [name, text]))
  const type = new Map([...body.matchAll(/^# TYPE (\w+) (.+)$/gm)].map(([, name, text]) => [name, text]))
  const documented = documentedMetrics()
  expect([...help.keys()].sort()).toEqual([...documented.keys()].sort())
  for (const [name, metric] of documented) {
    expect([type.get(name), help.get(name)], name).toEqual([metric.type, metric.help])
    const samples = [...body.matchAll(new RegExp(`^${name}(?:\\{(.*)\\})? (\\S+)$`, 'gm'))]
    for (const [, labels = '', value] of samples) {
      expect([...labels.matchAll(/(\w+)="/g)].map(([, label]) => label).sort(), name).toEqual([...metric.labels].sort())
      expect(Number(value), name).not.toBeNaN()
    }
    // These need a rollout, an app or trouble.
    if (!/^fleet_(rollout_|snapshot_|app_|job_|certificate_|alerts)/.test(name))
      expect(samples.length, name).toBeGreaterThan(0)
  }
  expect(body).toContain('fleet_members{status="alive"} ')
})

test("publishes a peer's service and health through the API, Prometheus discovery and DNS", async () => {
  const shop = async (): Promise<ServiceInstance | undefined> =>
    (await first.json<{ services: ServiceInstance[] }>('services', 'shop')).services[0]
  // Allow for lost gossip, which anti-entropy repairs within 30 s.
  const patience = { seconds: 50 }
  const seen = await eventually(
    'the shop to be well',
    async () => {
      const found = await shop()
      return found?.available === true && found
    },
    patience,
  )
  expect(seen).toMatchObject({
    service: 'shop',
    nodeName: second.name,
    port: 8080,
    protocol: 'tcp',
    weight: 7,
    addresses: ['127.0.0.1'],
  })
  const { members } = await first.json<{ members: MemberView[] }>('members', '--name', second.name)
  expect(members[0]!.services.map(({ name }) => name)).toEqual(['shop', 'ntp'])
  const found = await fetchFrom(first.socket, '/v1/sd/prometheus')
  expect(found.type).toContain('application/json')
  expect(JSON.parse(found.body)).toMatchObject([
    { targets: ['127.0.0.1:8080'], labels: { __meta_fleet_service: 'shop', __meta_fleet_node: second.name } },
  ])
  const resolver = new Resolver()
  resolver.setServers([/DNS is served on (127\.0\.0\.1:\d+)/.exec(first.log())![1]!])
  expect(await resolver.resolve4('shop.service.fleet')).toEqual(['127.0.0.1'])
  expect(await resolver.resolve4(`${second.name}.node.fleet`)).toEqual(['127.0.0.1'])
  const [srv] = await resolver.resolveSrv('_shop._tcp.service.fleet')
  expect(srv).toMatchObject({ port: 8080, weight: 7 })
  rmSync(join(box.dir, 'well'))
  await eventually('the shop to be seen failing', async () => (await shop())?.health === 'failing', patience)
  expect((await shop())!.available).toBe(false)
  await expect(resolver.resolve4('shop.service.fleet')).rejects.toMatchObject({ code: 'ENODATA' })
})

test('a host reports the results of its host checks to peers, and runs repairs even when isolated', async () => {
  const told = async (on: Daemon): Promise<HostPromiseView | undefined> => {
    const { stdout } = await on.ctl('--format', 'json', 'promises', first.name)
    return (JSON.parse(stdout) as PromisesView).promises[0]
  }
  const seen = await eventually(
    'the other to know of the promise',
    async () => {
      const found = await told(second)
      return found?.state === 'kept' && found
    },
    { seconds: 50 },
  )
  expect(seen).toMatchObject({ promise: 'mount', nodeName: first.name, brokenAt: null, repairedAt: null })
  second.kill('SIGKILL')
  await second.exited()
  rmSync(join(box.dir, 'mounted'))
  const repairs = async () => (await first.json<AuditList>('audit', 'list', '--kind', 'repair')).entries
  await eventually('the repair to have ended', async () => (await repairs()).length === 2)
  expect((await repairs()).map(({ text }) => text)).toEqual([
    expect.stringMatching(/^repair attempt 1 of 3 for promise mount started \(check exec: .*\): echo mounting; touch /),
    'repair attempt 1 of 3 for promise mount finished: exit 0: mounting',
  ])
  const kept = await eventually('the promise to be kept again', async () => {
    const found = await told(first)
    return found?.state === 'kept' && found
  })
  expect(kept.repairedAt).toBeGreaterThanOrEqual(kept.brokenAt!)
  const { causes } = await first.json<Why>('why', first.name)
  const cause = causes.find(({ steps }) => steps.some(({ subject }) => subject === 'mount'))
  expect(cause?.steps.map(({ kind }) => kind)).toEqual(['repair', 'repair', 'promise'])
})
