import { mkdirSync, rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { afterAll, beforeAll, expect, test } from 'vitest'
import { stringify } from 'yaml'
import type { AuditList, HostPromiseView, PromisesView } from '../../protocol/index.ts'
import { type Daemon, type Sandbox, sandbox } from '../support/daemons.ts'
import { eventually } from '../support/wait.ts'

// End-to-end tests of host promises, the conditions that a host checks and repairs.

// The wait timeout allows for lost gossip, which anti-entropy repairs within 30 s.
const PATIENCE = { seconds: 60 }

let box: Sandbox
let host: Daemon
let other: Daemon

beforeAll(async () => {
  box = await sandbox()
  const { dir } = box
  const look = { interval: '100ms', timeout: '10s', failures: 1 }
  const promises = {
    mount: { exec: `test -e ${dir}/mounted`, ...look, repair: `echo mounting; touch ${dir}/mounted` },
    // Only a restart of the program satisfies this promise.
    orders: {
      exec: `test -e ${dir}/fresh`,
      ...look,
      layer: 'app',
      replace: true,
      repair: { run: 'echo no use; exit 1', attempts: 1, backoff: '100ms' },
    },
    backup: { ttl: '1h' },
  }
  const config = join(dir, 'promises.yaml')
  writeFileSync(config, stringify({ promises }))
  writeFileSync(join(dir, 'mounted'), '')
  const program = ['/bin/sh', '-c', `touch ${dir}/fresh; exec sleep 3600`]
  const layers = { app: { driver: 'process', command: program, stopTimeout: '1s' } }
  ;[host, other] = (await box.fleet(2, index =>
    index === 0 ? { group: 'web', layers, flags: ['--config', config] } : { group: 'others' },
  )) as [Daemon, Daemon]
})
afterAll(() => box.close())

/** Returns the named host promise of `host`, as reported by the daemon `on`. */
async function promise(on: Daemon, name: string): Promise<HostPromiseView | undefined> {
  const { stdout, stderr } = await on.ctl('--format', 'json', 'promises', host.name)
  if (stdout === '') throw new Error(stderr)
  return (JSON.parse(stdout) as PromisesView).promises.find(each => each.promise === name)
}
const reaches = (on: Daemon, name: string, state: HostPromiseView['state']): Promise<HostPromiseView> =>
  eventually(
    `${name} to be ${state} on ${on.name}`,
    async () => {
      const found = await promise(on, name)
      return found?.state === state && found
    },
    PATIENCE,
  )
const entries = async (kind: string): Promise<AuditList['entries']> =>
  (await host.json<AuditList>('audit', 'list', '--kind', kind)).entries

test("a host reinstalls its image if a promise's repair fails, and peers see the promise's state", async () => {
  await reaches(other, 'orders', 'suspended')
  const image = join(box.dir, 'v1')
  mkdirSync(image)
  writeFileSync(join(image, 'version'), 'v1')
  await host.json('image', 'build', image, '--name', 'shop', '--version', 'v1')
  const started = await host.ctl(
    ...['rollout', 'start', '--layer', 'app', '--image', 'shop:v1', '--group', 'web'],
    ...['--min-healthy', '100ms', '--deadline', '20s', '--timeout', '60s'],
  )
  expect(started).toMatchObject({ code: 0 })
  await reaches(other, 'orders', 'kept')
  rmSync(join(box.dir, 'fresh'))
  await eventually(
    'the marked slot to be replaced',
    async () => (await entries('taint')).some(({ detail }) => detail.why === 'promise' && detail.state === 'over'),
    PATIENCE,
  )
  expect(await reaches(other, 'orders', 'kept')).toMatchObject({ nodeName: host.name, kept: expect.any(Number) })
  expect((await entries('repair')).map(({ text }) => text)).toEqual([
    expect.stringMatching(/^repair attempt 1 of 1 for promise orders started \(check exec: .*\): echo no use; exit 1$/),
    'repair attempt 1 of 1 for promise orders finished: exit 1: no use',
  ])
})

test('suspends host checks and their repair commands while the host is drained', async () => {
  expect(await host.ctl('node', 'drain', host.name, '--reason', 'new memory')).toMatchObject({ code: 0 })
  await reaches(host, 'mount', 'suspended')
  const before = (await entries('repair')).length
  rmSync(join(box.dir, 'mounted'))
  expect(await host.ctl('node', 'undrain', host.name)).toMatchObject({ code: 0 })
  await reaches(host, 'mount', 'kept')
  const repairs = (await entries('repair')).slice(before)
  expect(repairs.map(({ detail }) => detail.state)).toEqual(['begun', 'ok'])
})

test('fleetctl report sets the state of a TTL check, and the state persists after the daemon is killed', async () => {
  expect((await promise(host, 'backup'))?.state).toBe('unknown')
  expect((await host.ctl('report', 'backup')).code).toBe(0)
  await reaches(host, 'backup', 'kept')
  expect((await host.ctl('report', 'backup', '--problem', 'the disk is full')).code).toBe(0)
  await reaches(host, 'backup', 'broken')
  expect(await host.ctl('promises', '--wide')).toMatchObject({
    code: 1,
    stdout: expect.stringContaining('the disk is full'),
  })
  host.kill('SIGKILL')
  await host.exited()
  host = await host.restart()
  expect(await reaches(host, 'backup', 'broken')).toMatchObject({ reason: 'the disk is full' })
})
