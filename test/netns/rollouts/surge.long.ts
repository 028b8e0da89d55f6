import { afterAll, beforeAll, expect, test } from 'vitest'
import type { MembersResult, RolloutStatusView } from '../../../protocol/index.ts'
import { deployOf, POLL, running, startsOf } from '../../process/apps/support.ts'
import { expectExit } from '../../process/deploy/fleet.ts'
import { type Daemon, type Sandbox, sandbox } from '../../support/daemons.ts'
import { lacks } from '../../support/needs.ts'
import { createWorld, NAMESPACES, type World } from '../../support/netns.ts'
import { eventually } from '../../support/wait.ts'
import { on } from '../support.ts'
import { type Cloud, cloudOn, content, GROUP } from './cloud.ts'

// Surge rollouts with real daemons, on hosts that a fake cloud launches and terminates.

const skip = lacks(...NAMESPACES)
const HOSTS = ['web-1', 'web-2', 'web-3']
let world: World
let box: Sandbox
let cloud: Cloud
let office: Daemon

const build = async (version: string, status?: number): Promise<{ digest: string; from: string }> => {
  const from = content(box, version, status)
  const { digest } = await office.json<{ digest: string }>(
    'image',
    'build',
    from,
    '--name',
    'web',
    '--version',
    version,
  )
  return { digest, from }
}
const start = (version: string, ...flags: string[]) =>
  office.ctl(
    ...['rollout', 'start', '--group', GROUP, '--layer', 'host', '--image', `web:${version}`, '--strategy', 'surge'],
    ...['--min-healthy', '1s', '--timeout', '1200s', ...flags],
  )
const status = () => office.json<RolloutStatusView>('rollout', 'status', '--group', GROUP)
const here = async (): Promise<MembersResult['members']> => {
  const { members } = await office.json<MembersResult>('members')
  return members.filter(member => member.group === GROUP && member.status !== 'left')
}
/** Waits until the fleet and the cloud agree that all hosts run this version. */
const allRun = (version: string): Promise<unknown> => {
  let seen: unknown
  return eventually(
    `three hosts with ${version} and no other`,
    async () => {
      const members = await here()
      seen = members.map(({ name, status, health, layers }) => [name, status, health, layers[0]?.version])
      const well = members.filter(one => one.status === 'alive' && one.layers[0]?.version === `web:${version}`)
      return members.length === HOSTS.length && well.length === HOSTS.length && cloud.hosts.size === HOSTS.length
    },
    { seconds: 600, everyMs: 500, seen: () => seen },
  )
}
/** The minimum number of hosts serving at once, after all initial hosts were up. */
function fewest(): number {
  const serving = new Set<string>()
  let least = Number.POSITIVE_INFINITY
  let begun = false
  for (const { what, host } of cloud.trace()) {
    if (what === 'up') serving.add(host)
    else serving.delete(host)
    begun ||= serving.size === HOSTS.length
    if (begun) least = Math.min(least, serving.size)
  }
  return least
}

beforeAll(async () => {
  if (skip) return
  world = createWorld()
  box = await sandbox()
  const lan = world.lan()
  const desk = world.host('office')
  desk.plug(lan, 'eth0', ['10.77.0.1/24'])
  office = await box.start({ ...on(desk), init: true, group: 'office', flags: ['--profile', 'lan'] })
  const { token } = await office.json<{ token: string }>('invite', '--ttl', '1h', '--group', GROUP)
  cloud = cloudOn(world, lan, box, token)
  const { digest, from } = await build('v1')
  await Promise.all(HOSTS.map(name => cloud.boot(name, from, { image: digest })))
  await allRun('v1')
  // Retry the first rollout, because the group has no quorum while its voter set is growing to three.
  await eventually('the first plan to be carried out', async () => (await start('v1')).code === 0, { seconds: 300 })
}, 900_000)
afterAll(async () => {
  await cloud?.close()
  await box?.close()
  world?.close()
})

test.skipIf(skip)(
  'replaces all three hosts without ever having fewer than three in service',
  async () => {
    await build('v2')
    expect(await start('v2')).toMatchObject({ code: 0 })
    await allRun('v2')
    expect(fewest()).toBe(HOSTS.length)
    expect([...cloud.hosts.keys()].filter(name => HOSTS.includes(name))).toEqual([])
    expect(cloud.made).toHaveLength(2 * HOSTS.length)
    const members = await here()
    expect(members.every(({ replaces }) => replaces !== undefined)).toBe(true)
  },
  1_800_000,
)

test.skipIf(skip)(
  'terminates a new host launched from a broken image, and leaves the old hosts untouched',
  async () => {
    const before = [...cloud.hosts.keys()].sort()
    await build('v3', 500)
    expect(await start('v3', '--deadline', '20s')).toMatchObject({ code: 3 })
    expect(await status()).toMatchObject({ phase: 'rolled-back', ok: 0, failed: 1 })
    await allRun('v2')
    expect([...cloud.hosts.keys()].sort()).toEqual(before)
    expect(fewest()).toBe(HOSTS.length)
  },
  1_800_000,
)

test.skipIf(skip)(
  'a daemon killed while launching its replacement resumes without launching a second host',
  async () => {
    await build('v4')
    const count = cloud.made.length
    expect(await start('v4', '--detach', '--max-unavailable', '3')).toMatchObject({ code: 0 })
    await eventually('a host to be launched', () => cloud.made.length > count, { seconds: 600 })
    const { permits } = await status()
    const [name, entry] = [...cloud.hosts].find(([host]) => host === permits[0]!.name)!
    entry.daemon!.kill('SIGKILL')
    await entry.daemon!.exited()
    entry.daemon = await entry.daemon!.restart()
    await eventually('the rollout to be done', async () => (await status()).phase === 'done', { seconds: 900 })
    await allRun('v4')
    expect(cloud.hosts.has(name)).toBe(false)
    expect(cloud.made).toHaveLength(count + HOSTS.length)
    expect(fewest()).toBe(HOSTS.length)
  },
  1_800_000,
)

test.skipIf(skip)(
  'moves a replica to another host before its current host is replaced',
  async () => {
    expectExit(await office.ctl(...deployOf(box, 'worker', 'v1', { placement: { replicas: 1, failover: '1h' } })), 0)
    const daemons = (): Daemon[] => [...cloud.hosts.values()].map(({ daemon }) => daemon!)
    const first = daemons().find(daemon => running([daemon], 'worker').length > 0)!
    const logged = first.log().length
    await build('v5')
    expect(await start('v5', '--max-unavailable', '3')).toMatchObject({ code: 0 })
    await allRun('v5')
    expect(first.log().slice(logged)).toMatch(
      /"layer":"worker"[^\n]*the program was stopped.*layer host: going out of service/s,
    )
    await expect.poll(() => running(daemons(), 'worker'), POLL).toEqual(['v1'])
  },
  1_800_000,
)

test.skipIf(skip)(
  'moves an app with its data before the host that has the data is replaced',
  async () => {
    const placement = { replicas: 1, failover: 'never' }
    expectExit(await office.ctl(...deployOf(box, 'store', 'v1', { placement })), 0)
    const daemons = (): Daemon[] => [...cloud.hosts.values()].map(({ daemon }) => daemon!)
    const [written] = daemons().flatMap(daemon => startsOf(daemon, 'store'))
    await build('v6')
    expect(await start('v6', '--max-unavailable', '3')).toMatchObject({ code: 0 })
    await allRun('v6')
    await expect.poll(() => running(daemons(), 'store'), POLL).toEqual(['v1'])
    expect(daemons().flatMap(daemon => startsOf(daemon, 'store'))[0]).toEqual(written)
  },
  1_800_000,
)
