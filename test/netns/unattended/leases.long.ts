import { readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { afterEach, beforeEach, describe, expect, test } from 'vitest'
import type { AppView } from '../../../protocol/index.ts'
import { deploy, expectExit, httpCheck } from '../../process/deploy/fleet.ts'
import { busyboxImage, PODMAN_NEEDS, privatePodman, tarOf } from '../../support/containers.ts'
import { type Daemon, type Sandbox, sandbox } from '../../support/daemons.ts'
import { lacks } from '../../support/needs.ts'
import { createWorld, type Host, type Lan, NAMESPACES, type World } from '../../support/netns.ts'
import { terminate, votersBecome } from '../../support/voters.ts'
import { eventually } from '../../support/wait.ts'
import { addressOf, fleetOn, hostsOn, on, passed } from '../support.ts'

const NEW_LEASE = '10.77.0.50'
const WAIT = { seconds: 90, everyMs: 500 }

/** Returns a command that appends the listen address to index.html and then starts a web server for that page. */
const serverOn = (address: string, port: number): string =>
  `echo ${address} >> $FLEET_DATA/index.html; exec busybox httpd -f -p ${address}:${port} -h $FLEET_DATA`
const BOUND = { command: serverOn('$FLEET_ADDRESS', 8080), checks: [httpCheck(8080)] }

const pageAt = (from: Host, address: string, port = 8080): Promise<string[]> =>
  eventually(
    `an answer from ${address}:${port}`,
    () => from.run('sh', '-c', `timeout 3 busybox wget -Yoff -qO- http://${address}:${port}/ 2>&1`).trim().split('\n'),
    WAIT,
  )

function setLease(host: Host, address: string | null): void {
  host.run('ip', '-4', 'addr', 'flush', 'dev', 'eth0')
  if (address !== null) host.run('ip', 'addr', 'add', `${address}/24`, 'dev', 'eth0')
}

const untilHealthy = (daemon: Daemon): Promise<boolean> =>
  eventually(
    'every app to be healthy',
    async () => {
      const { apps } = await daemon.json<{ apps: AppView[] }>('status')
      return apps.length > 0 && apps.every(({ healthy, hosts }) => healthy === hosts.length)
    },
    WAIT,
  )

describe.skipIf(lacks(...NAMESPACES, 'busybox'))('FLEET_ADDRESS and DHCP leases', () => {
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

  const release = async (daemon: Daemon, name: string, run: object, source = '.'): Promise<void> =>
    expectExit(await deploy(daemon, join(box.dir, name), { name, run, source }), 0)

  test('a late or changed DHCP lease restarts the program on the new address', async () => {
    const [host, client] = hostsOn(world, lan, 2) as [Host, Host]
    setLease(host, null)
    const daemon = await box.start({ ...on(host), init: true })
    await release(daemon, 'bound', BOUND)
    await release(daemon, 'any', { command: serverOn('0.0.0.0', 8081) })
    setLease(host, addressOf(0))
    expect(await pageAt(client, addressOf(0))).toEqual(['127.0.0.1', addressOf(0)])
    await untilHealthy(daemon)

    await terminate(daemon)
    setLease(host, NEW_LEASE)
    const restarted = await daemon.restart({ init: false })
    expect(await pageAt(client, NEW_LEASE)).toEqual(['127.0.0.1', addressOf(0), NEW_LEASE])
    expect(await pageAt(client, NEW_LEASE, 8081)).toEqual(['0.0.0.0'])
    await untilHealthy(restarted)
  })

  test('a program switches to the address of a new DHCP lease, but is unaffected by link flaps', async () => {
    const hosts = hostsOn(world, lan, 3)
    const [host, client] = hosts as [Host, Host]
    const [daemon, ...others] = (await fleetOn(box, hosts, { group: 'web', flags: [] })) as [Daemon, ...Daemon[]]
    await votersBecome(daemon, 3)
    await release(daemon, 'bound', BOUND)
    await terminate(...others)

    setLease(host, null)
    await passed(8)
    setLease(host, addressOf(0))
    await passed(3)
    expect(await pageAt(client, addressOf(0))).toEqual([addressOf(0)])

    host.cable('eth0', 'down')
    await passed(3)
    process.kill(JSON.parse(readFileSync(join(daemon.dir, 'layers/bound/program.json'), 'utf8')).process.pid)
    await passed(5)
    host.cable('eth0', 'up')
    expect(await pageAt(client, addressOf(0))).toEqual([addressOf(0), addressOf(0)])

    setLease(host, NEW_LEASE)
    expect(await pageAt(client, NEW_LEASE)).toEqual([addressOf(0), addressOf(0), NEW_LEASE])
  })

  test('rebinding a program to a new address requires a permit if the old address still works', async () => {
    const hosts = hostsOn(world, lan, 3)
    const [host, client] = hosts as [Host, Host]
    const [daemon, ...others] = (await fleetOn(box, hosts, { group: 'web', flags: [] })) as [Daemon, ...Daemon[]]
    await votersBecome(daemon, 3)
    await release(daemon, 'bound', BOUND)
    await terminate(daemon, ...others)

    host.plug(world.lan(), 'eth1', ['10.78.0.1/24'])
    host.run('ip', 'route', 'add', 'default', 'dev', 'eth1')
    const restarted = await daemon.restart({ init: false })
    await eventually('the change to be noticed', () => restarted.log().includes('keeps using the old value'), WAIT)
    await passed(5)
    expect(await pageAt(client, addressOf(0))).toEqual([addressOf(0)])

    for (const other of others) await other.restart()
    expect(await pageAt(host, '10.78.0.1')).toEqual([addressOf(0), '10.78.0.1'])
    await untilHealthy(restarted)
    await release(restarted, 'bound', { ...BOUND, env: { VERSION: '2' } })
    expect(await pageAt(host, '10.78.0.1')).toHaveLength(3)
  })

  test.skipIf(lacks(...PODMAN_NEEDS, 'nsenter'))("republishes a container's ports on the new address", async () => {
    const [host, client] = hostsOn(world, lan, 2) as [Host, Host]
    const closePodman = await privatePodman()
    // Use nsenter, because `ip netns exec` would hide the cgroups from podman.
    const daemon = await box.start({ ...on(host), within: ['nsenter', `--net=/run/netns/${host.space}`], init: true })
    try {
      const archive = join(box.dir, 'image.tar')
      const server = { Cmd: ['httpd', '-f', '-p', '80', '-h', '/www'] }
      writeFileSync(archive, await tarOf(await busyboxImage({ 'www/index.html': 'hello' }, server)))
      await release(
        daemon,
        'boxed',
        { ports: [`\${FLEET_ADDRESS}:8080:80`], stopTimeout: '1s' },
        `oci-archive:${archive}`,
      )
      expect(await pageAt(client, addressOf(0))).toEqual(['hello'])
      setLease(host, NEW_LEASE)
      expect(await pageAt(client, NEW_LEASE)).toEqual(['hello'])
      expectExit(await daemon.ctl('undeploy', 'boxed'), 0)
    } finally {
      await terminate(daemon)
      await closePodman()
    }
  })
})
