import { existsSync, mkdirSync, rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { afterAll, beforeAll, expect, test } from 'vitest'
import { parse, stringify } from 'yaml'
import type { DriftReportView, MemberView, RolloutStatusView, ServiceInstance } from '../../protocol/index.ts'
import { type Daemon, type Sandbox, sandbox } from '../support/daemons.ts'
import { eventually } from '../support/wait.ts'

// Tests `fleetctl node` on three hosts, of which two may be down at once. All commands go through the first host.

let box: Sandbox
let hosts: Daemon[]
const NAMES = ['n0', 'n1', 'n2']
const out = (name: string): string => join(box.dir, `${name}.out`)
const stuck = (name: string): string => join(box.dir, `${name}.stuck`)

beforeAll(async () => {
  box = await sandbox()
  const services = join(box.dir, 'services.yaml')
  writeFileSync(services, stringify({ services: { shop: { port: 8080, layer: 'app', drain: '50ms' } } }))
  hosts = await box.fleet(NAMES.length, at => ({
    group: 'web',
    flags: ['--config', services],
    layers: {
      app: {
        driver: 'process',
        command: ['sleep', '3600'],
        stopTimeout: '1s',
        hooks: {
          drain: `test ! -e ${stuck(NAMES[at]!)} && touch ${out(NAMES[at]!)}`,
          undrain: `rm ${out(NAMES[at]!)}`,
        },
      },
    },
  }))
  for (const version of ['v1', 'v2', 'v3']) {
    const dir = join(box.dir, version)
    mkdirSync(dir)
    writeFileSync(join(dir, 'version'), version)
    await hosts[0]!.json('image', 'build', dir, '--name', 'shop', '--version', version)
  }
  expect((await rollout('v1', '--strategy', 'at-once')).code).toBe(0)
  expect((await rollout('v2', '--max-unavailable', '2')).code).toBe(0)
})
afterAll(() => box?.close())

const node = (...args: string[]) => hosts[0]!.ctl('node', ...args, '--timeout', '60s')
const rollout = (version: string, ...flags: string[]) =>
  hosts[0]!.ctl(
    ...['rollout', 'start', '--group', 'web', '--layer', 'app', '--image', `shop:${version}`],
    ...['--min-healthy', '100ms', '--deadline', '20s', '--timeout', '60s', ...flags],
  )
const status = () => hosts[0]!.json<RolloutStatusView>('rollout', 'status', '--group', 'web')
const held = async (): Promise<string[]> => (await status()).permits.map(({ name, kind }) => `${name} ${kind}`).sort()
const explain = async (name: string) => (await hosts[0]!.json<{ reason: string }>('rollout', 'explain', name)).reason
const member = async (name: string): Promise<MemberView> =>
  (await hosts[0]!.json<{ members: MemberView[] }>('members')).members.find(each => each.name === name)!
const available = async (): Promise<string[]> =>
  (await hosts[0]!.json<{ services: ServiceInstance[] }>('services', 'shop')).services
    .filter(each => each.available)
    .map(each => each.nodeName)

test('a drained host keeps its permit across restarts, and rollouts skip it until it is undrained', async () => {
  expect(await node('drain', 'n2', '--reason', 'new disk')).toMatchObject({
    code: 0,
    stdout: expect.stringMatching(/n2 is drained; put it back into service/),
  })
  expect(existsSync(out('n2'))).toBe(true)
  expect(await held()).toEqual(['n2 drain'])
  await eventually('all to know', async () => (await member('n2')).drained === 'new disk')
  await eventually('nobody to be sent there', async () => (await available()).join() === 'n0,n1')

  expect((await node('drain', 'n1', '--reason', 'a closer look', '--detach')).code).toBe(0)
  expect(await node('drain', 'n0', '--reason', 'one too many')).toMatchObject({
    code: 5,
    stderr: expect.stringMatching(/2 of the group's members unavailable, budget is 2/),
  })
  expect((await node('undrain', 'n1')).code).toBe(0)
  expect(existsSync(out('n1'))).toBe(false)
  expect(await held()).toEqual(['n2 drain'])

  hosts[2]!.kill('SIGKILL')
  await hosts[2]!.exited()
  rmSync(out('n2'))
  hosts[2] = await hosts[2]!.restart()
  await eventually('its hook to have run again', () => existsSync(out('n2')))
  expect(await held()).toEqual(['n2 drain'])

  expect((await rollout('v3', '--max-unavailable', '2')).code).toBe(0)
  expect(await status()).toMatchObject({ phase: 'done', ok: 2, pending: 1 })
  expect(await explain('n2')).toMatch(/the host is drained: new disk .*rollouts skip it/)
  expect((await member('n2')).layers[0]!.version).toBe('shop:v2')

  expect(await node('undrain', 'n2')).toMatchObject({
    code: 0,
    stdout: expect.stringMatching(/n2 is in service again/),
  })
  await eventually('it to follow', async () => (await status()).ok === 3, { seconds: 60 })
  await eventually('all to be sent there again', async () => (await available()).join() === 'n0,n1,n2')
  expect(await member('n2')).toMatchObject({ drained: null, layers: [{ version: 'shop:v3' }] })
  expect(await held()).toEqual([])
  expect(await node('undrain', 'n2')).toMatchObject({ code: 6, stderr: expect.stringMatching(/is not drained/) })
})

test('a host whose drain hook fails stays in service and releases its permit', async () => {
  writeFileSync(stuck('n1'), '')
  expect(await node('drain', 'n1', '--reason', 'new disk')).toMatchObject({
    code: 6,
    stderr: expect.stringMatching(/n1 stays in service: layer app: hook drain: exit 1/),
  })
  rmSync(stuck('n1'))
  await eventually('its permit to be back', async () => (await held()).length === 0)
  expect(await member('n1')).toMatchObject({ drained: null })
})

test("node replace reinstalls a host's images and waits until it is healthy", async () => {
  const since = async () => (await hosts[0]!.json<DriftReportView>('drift', 'n1')).layers[0]!.since
  const before = await since()
  expect(await node('replace', 'n1', '--reason', 'it answers late')).toMatchObject({
    code: 0,
    stdout: expect.stringMatching(/n1 was reinstalled and is healthy/),
  })
  expect(await since()).toBeGreaterThan(before!)
  expect(await held()).toEqual([])
})

test('updates a host in a protected group only after an operator consents for that host', async () => {
  const file = join(box.dir, 'policy.yaml')
  const policy = parse((await hosts[0]!.ctl('policy', 'show', '--yaml')).stdout)
  writeFileSync(file, stringify({ ...policy, groups: { '*': { protected: true } } }))
  expect(await hosts[0]!.ctl('policy', 'apply', file)).toMatchObject({ code: 0 })
  expect((await rollout('v1', '--max-unavailable', '2', '--detach')).code).toBe(0)
  for (const name of NAMES)
    await eventually(`${name} to wait`, async () => /waiting for an operator's consent/.test(await explain(name)))
  expect(await explain('n1')).toContain('(fleetctl node consent n1)')
  expect((await node('consent', 'n1', '--ttl', '1h')).stdout).toMatch(/a rollout may update n1 until/)
  await eventually('it to be replaced', async () => (await status()).ok === 1, { seconds: 60 })
  expect((await member('n1')).layers[0]!.version).toBe('shop:v1')
  expect(await status()).toMatchObject({ phase: 'rolling', ok: 1, pending: 2, permits: [] })
  expect(await explain('n0')).toMatch(/waiting for an operator's consent/)
})
