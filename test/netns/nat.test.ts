import { randomBytes } from 'node:crypto'
import { mkdirSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { afterAll, beforeAll, describe, expect, test } from 'vitest'
import { type Daemon, type Sandbox, sandbox } from '../support/daemons.ts'
import { lacks } from '../support/needs.ts'
import { createWorld, NAMESPACES, type World } from '../support/netns.ts'
import { eventually } from '../support/wait.ts'
import { natSite } from './nat-site.ts'
import { allSee, allSeeAlive, everFailed, fleetOn, hostsOn, lasting, passed, statuses } from './support.ts'

const IMAGE = 4 * 2 ** 20

describe.skipIf(lacks(...NAMESPACES))('two hosts behind separate NATs and two public relays', () => {
  let world: World
  let box: Sandbox
  /** The daemons of the two public hosts, followed by those of the two hosts behind NAT. */
  let daemons: [Daemon, Daemon, Daemon, Daemon]

  beforeAll(async () => {
    world = createWorld()
    box = await sandbox()
    const wan = world.lan()
    const hosts = [...hostsOn(world, wan, 2), ...[2, 3].flatMap(at => natSite(world, wan, at, [`n${at}`]).hosts)]
    const app = { driver: 'process', command: ['sleep', '3600'] }
    daemons = (await fleetOn(box, hosts, { group: 'web', layers: { app } })) as typeof daemons
  })
  afterAll(async () => {
    await box?.close()
    world?.close()
  })

  const addressesOf = async (name: string): Promise<readonly string[]> => {
    const { members } = await daemons[0].json<{ members: { name: string; addrs: string[] }[] }>('members')
    return members.find(member => member.name === name)?.addrs ?? []
  }
  const linked = (one: Daemon, other: Daemon): boolean =>
    /"direction":"(in|out)bound"/.test(
      one
        .log()
        .split('\n')
        .filter(line => line.includes('peer admitted') && line.includes(idOf(other)))
        .join('\n'),
    )

  const relays = (): string[] =>
    daemons.slice(0, 2).map((relay, index) => `/ip4/10.77.0.${index + 1}/tcp/7946/p2p/${idOf(relay)}/p2p-circuit`)

  test('NATed hosts advertise relay addresses and connect to each other', async () => {
    for (const [name, own] of [
      ['n2', '/ip4/192.168.2.2/tcp/7946'],
      ['n3', '/ip4/192.168.3.2/tcp/7946'],
    ] as const)
      await eventually(
        `${name} to be found through both`,
        async () => (await addressesOf(name)).toSorted().join() === [own, ...relays()].toSorted().join(),
      )
    expect((await addressesOf('n0')).join()).toBe('/ip4/10.77.0.1/tcp/7946')
    await eventually(
      'the two to admit each other',
      () => linked(daemons[2], daemons[3]) && linked(daemons[3], daemons[2]),
    )
  })

  test('NATed hosts acknowledge a query without falling back to gossip', async () => {
    const { code, stdout, stderr } = await daemons[2].ctl('--format', 'json', '--timeout', '3s', 'query', 'who')
    expect(code, stderr).toBe(0)
    const acks = stdout.split('\n').filter(line => line.includes('"ack"'))
    expect(acks.map(line => (JSON.parse(line) as { name: string }).name).sort()).toEqual(['n0', 'n1', 'n2', 'n3'])
    expect(daemons[3].log()).not.toContain('failed to send query answer to peer')
  })

  test('a NATed host fetches an image that only the other NATed host has', async () => {
    writeFileSync(join(box.dir, 'disk.img'), randomBytes(IMAGE))
    const image = [join(box.dir, 'disk.img'), '--name', 'disk', '--version', '1', '--kind', 'file']
    const { digest } = await daemons[2].json<{ digest: string }>('image', 'build', ...image)
    const fetched = await daemons[3].ctl('--timeout', '60s', 'image', 'fetch', digest)
    expect(fetched.code, fetched.stderr).toBe(0)
    const { peers } = await daemons[3].json<{ peers: { name: string; bytes: number }[] }>('image', 'peers', digest)
    expect(peers.filter(({ bytes }) => bytes > 0).map(({ name, bytes }) => `${name} ${bytes}`)).toEqual([`n2 ${IMAGE}`])
  })

  test('a rolling update started on a NATed host completes', async () => {
    const dir = join(box.dir, 'app')
    mkdirSync(dir)
    writeFileSync(join(dir, 'assets.bin'), randomBytes(IMAGE))
    await daemons[2].json('image', 'build', dir, '--name', 'app', '--version', '1')
    const how = ['--max-unavailable', '1', '--min-healthy', '200ms', '--deadline', '30s', '--reason', 'test']
    const started = [
      'rollout',
      'start',
      '--layer',
      'app',
      '--group',
      'web',
      '--image',
      'app:1',
      '--strategy',
      'rolling',
    ]
    const result = await daemons[2].ctl('--timeout', '90s', ...started, ...how)
    expect(result.code, `${result.stderr}${result.stdout}`).toBe(0)
  })

  test('does not mark any member as failed while connections are relayed', async () => {
    await passed(lasting(60, 0))
    await allSeeAlive(daemons)
    for (const daemon of daemons) expect({ [daemon.name]: everFailed(daemon) }).toEqual({ [daemon.name]: [] })
  })

  test('NATed hosts stay connected after one relay is killed', async () => {
    daemons[0].kill('SIGKILL')
    await allSee(daemons.slice(1), { n0: 'failed', n1: 'alive', n2: 'alive', n3: 'alive' })
    writeFileSync(join(box.dir, 'disk.img'), randomBytes(IMAGE))
    const image = [join(box.dir, 'disk.img'), '--name', 'disk', '--version', '2', '--kind', 'file']
    const { digest } = await daemons[3].json<{ digest: string }>('image', 'build', ...image)
    const fetched = await daemons[2].ctl('--timeout', '60s', 'image', 'fetch', digest)
    expect(fetched.code, fetched.stderr).toBe(0)
    expect((await statuses(daemons[2])).get('n3')).toBe('alive')
  })
})

const idOf = (daemon: Daemon): string => /"id":"(12D3Koo[^"]+)"/.exec(daemon.log())![1]!
