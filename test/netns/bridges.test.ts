import { spawnSync } from 'node:child_process'
import { existsSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { afterEach, beforeEach, describe, expect, test } from 'vitest'
import { millis, parseToken } from '../../protocol/index.ts'
import { type Daemon, FLEETD, type Sandbox, sandbox } from '../support/daemons.ts'
import { lacks } from '../support/needs.ts'
import { createWorld, type Host, type Lan, NAMESPACES, type World } from '../support/netns.ts'
import { eventually } from '../support/wait.ts'
import { addressesAt, DOCKER, docker, hostAt, multiaddr } from './bridge-hosts.ts'
import { addressOf, allSeeAlive, on, PORT } from './support.ts'

describe.skipIf(lacks(...NAMESPACES))('hosts with container bridges', () => {
  let world: World
  let box: Sandbox
  let lan: Lan
  beforeEach(async () => {
    world = createWorld()
    box = await sandbox()
    lan = world.lan()
  })
  afterEach(async () => {
    await box?.close()
    world?.close()
  })

  /** Resolves `name` on `host`, using the DNS server of that host's daemon. */
  const lookUp = (host: Host, name: string): string =>
    host
      .run(
        process.execPath,
        '-e',
        `dns.setServers(['127.0.0.1:8600']); dns.resolve4('${name}', (e, a) => console.log(e ?? a.join()))`,
      )
      .trim()

  test("members, handlers, DNS, Serf RPC and invites prefer the default route's address", async () => {
    const observer = hostAt(world, lan, 0, docker)
    const crowded = hostAt(world, lan, 1, host => {
      docker(host)
      host.plug(
        world.lan(),
        'eth1',
        Array.from({ length: 18 }, (_, index) => `10.9.${index}.1/24`),
      )
    })
    const joins = join(box.dir, 'joins')
    const flags = [
      '--dns',
      '127.0.0.1:8600',
      '--serf-rpc',
      '127.0.0.1:7373',
      '--event-handler',
      `member-join=cat >> ${joins}`,
    ]
    const [first, second] = (await box.fleet(2, index => (index === 0 ? { ...on(observer), flags } : on(crowded)))) as [
      Daemon,
      Daemon,
    ]
    await allSeeAlive([first, second])

    const addresses = await addressesAt(first, 'n1')
    expect(addresses[0]).toBe(multiaddr(addressOf(1)))
    expect(addresses).not.toContain(multiaddr(DOCKER))
    expect(lookUp(observer, 'n1.node.fleet')).toBe(addressOf(1))
    if (!lacks('serf')) expect(observer.run('serf', 'members', '-name=n1')).toContain(`${addressOf(1)}:${PORT}`)
    await eventually('the handler to run', () => existsSync(joins) && readFileSync(joins, 'utf8').includes('n1\t'))
    expect(readFileSync(joins, 'utf8')).toContain(`n1\t${addressOf(1)}\t`)
    const { token } = await second.json<{ token: string }>('invite')
    expect(parseToken(token, millis(0)).bootstrap[0]).toBe(multiaddr(addressOf(1)))

    crowded.run('ip', 'route', 'replace', 'default', 'via', '10.9.7.254')
    await eventually(
      'the new default route to come first',
      async () => (await addressesAt(first, 'n1'))[0] === multiaddr('10.9.7.1'),
    )
    expect(await addressesAt(first, 'n1')).toContain(multiaddr(addressOf(1)))
  })

  test('--interface rejects an unknown name, listing the valid ones, but waits for a missing address', async () => {
    const host = hostAt(world, lan, 0, host => host.plug(world.lan(), 'wg0', []))
    const [program, ...args] = [...host.within, FLEETD, '--data-dir', join(box.dir, 'typo'), '--interface', 'eth7']
    const refused = spawnSync(program!, args, { encoding: 'utf8', timeout: 60_000 })
    expect(refused.stderr).toContain('set --interface to one of eth0, lo, wg0')
    // systemd must restart fleetd, because the interface may appear later. Exit code 2 would prevent that restart.
    expect(refused.status).toBe(8)

    const daemon = await box.start({ ...on(host), init: true, within: [...host.within, 'env', 'FLEETD_INTERFACE=wg0'] })
    expect(await addressesAt(daemon, 'n0')).toEqual([])
    host.run('ip', 'addr', 'add', '10.8.0.1/24', 'dev', 'wg0')
    await eventually(
      'the address of wg0',
      async () => (await addressesAt(daemon, 'n0')).join() === multiaddr('10.8.0.1'),
    )
  })
})
