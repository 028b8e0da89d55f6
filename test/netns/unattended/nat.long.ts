import { randomBytes } from 'node:crypto'
import { mkdirSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { afterEach, beforeEach, describe, expect, test } from 'vitest'
import { stringify } from 'yaml'
import { type Daemon, type Sandbox, sandbox } from '../../support/daemons.ts'
import { FULL } from '../../support/full.ts'
import { lacks } from '../../support/needs.ts'
import { createWorld, type Host, NAMESPACES, type World } from '../../support/netns.ts'
import { eventually } from '../../support/wait.ts'
import { type NatSite, natSite } from '../nat-site.ts'
import { addressOf, allSeeAlive, fleetOn, hostsOn } from '../support.ts'

const IMAGE_BYTES = 20_000_000

describe.skipIf(lacks(...NAMESPACES))('two sites behind NAT', () => {
  let world: World
  let box: Sandbox

  beforeEach(async () => {
    world = createWorld()
    box = await sandbox()
  })
  afterEach(async () => {
    await box?.close()
    world?.close()
  })

  /**
   * Starts public hosts and two NAT sites. No host has a zone configured. Both sites use the same private subnet, as
   * happens when routers keep their default settings.
   */
  async function startFleet(publicCount: number, siteSize: number) {
    const wan = world.lan()
    const publicHosts = hostsOn(world, wan, publicCount)
    const names = (site: string): string[] => Array.from({ length: siteSize }, (_, at) => `${site}${at + 1}`)
    const sites = [natSite(world, wan, 2, names('a'), 1), natSite(world, wan, 3, names('b'), 1)] as const
    const daemons = await fleetOn(box, [...publicHosts, ...sites.flatMap(({ hosts }) => hosts)], { group: 'web' })
    for (const daemon of daemons) await seesRelays(daemon, publicCount)
    return { publicHosts, sites, daemons }
  }

  // With four hosts per site, a host could wrongly pick all three of its relays from its own site.
  test.each(FULL ? [1, 4] : [1])(
    'doctor finds no problem before or after the only public relay restarts (hosts per NAT site: %i)',
    async siteSize => {
      const { daemons } = await startFleet(1, siteSize)
      await expectNoAlarm(daemons)
      daemons[0]!.kill('SIGKILL')
      await daemons[0]!.exited()
      daemons[0] = await daemons[0]!.restart()
      await allSeeAlive(daemons, 120)
      await expectNoAlarm(daemons)
    },
  )

  test('a deploy survives a relay failure and sends at most 1.5 image copies over each uplink', async () => {
    const { publicHosts, sites, daemons } = await startFleet(2, 2)
    // Throttle the uplinks so that the relay can be killed in mid-transfer.
    for (const { router } of sites) router.rateBothWays('wan', '20mbit')
    const before = sites.map(uplinkBytes)
    const copies = (): number[] => sites.map((site, at) => (uplinkBytes(site) - before[at]!) / IMAGE_BYTES)

    const deploy = daemons[2]!.ctl('--timeout', '120s', 'deploy', '--version', 'v1', writeApp(box.dir))
    await eventually('part of the image to reach the other site', () => copies()[1]! > 0.25, { seconds: 90 })
    // The relay in use is the public host that has sent the most.
    const sent = publicHosts.map(host => bytesOn(host, 'eth0', 'tx'))
    const relay = daemons[sent.indexOf(Math.max(...sent))]!
    relay.kill('SIGKILL')
    expect(copies()[1]).toBeLessThan(1)

    const { code, stdout, stderr } = await deploy
    expect(code, stderr + stdout).toBe(0)
    for (const { name } of daemons.filter(daemon => daemon !== relay))
      expect(stderr + stdout).toContain(`${name}: healthy`)
    console.log(`copies of the image on each uplink: ${copies().map(count => count.toFixed(2))}`)
    for (const count of copies()) {
      expect(count).toBeGreaterThan(1)
      expect(count).toBeLessThanOrEqual(1.5)
    }
  }, 480_000)
})

async function expectNoAlarm(daemons: readonly Daemon[]): Promise<void> {
  for (const daemon of daemons) {
    let printed = ''
    await eventually(
      `doctor to find nothing on ${daemon.name}`,
      async () => {
        const { code, stdout } = await daemon.ctl('doctor')
        printed = stdout
        return code === 0 && !/^warning +(reachable|answers):/m.test(stdout)
      },
      { seconds: 60, everyMs: 1_000, seen: () => printed },
    )
  }
}

/** Waits until `daemon` knows that every host behind NAT can be reached through every public host. */
async function seesRelays(daemon: Daemon, publicCount: number): Promise<void> {
  let members: { name: string; addrs: string[] }[] = []
  const relays = Array.from({ length: publicCount }, (_, at) => `/ip4/${addressOf(at)}/`)
  await eventually(
    `${daemon.name} to know the relayed addresses`,
    async () => {
      members = (await daemon.json<{ members: typeof members }>('members')).members
      return members
        .filter(({ name }) => !name.startsWith('n'))
        .every(({ addrs }) => relays.every(relay => addrs.some(address => address.startsWith(relay))))
    },
    { seconds: 90, everyMs: 500, seen: () => members.map(({ name, addrs }) => [name, addrs]) },
  )
}

const bytesOn = (host: Host, iface: string, direction: 'rx' | 'tx'): number =>
  Number(host.run('cat', `/sys/class/net/${iface}/statistics/${direction}_bytes`))

/** Returns the bytes sent and received on a site's uplink, including headers, acknowledgements and gossip. */
const uplinkBytes = ({ router }: NatSite): number => bytesOn(router, 'wan', 'rx') + bytesOn(router, 'wan', 'tx')

/** Writes a test app with IMAGE_BYTES of assets, and returns the path of its deploy.yaml. */
function writeApp(dir: string): string {
  mkdirSync(join(dir, 'shop'))
  writeFileSync(join(dir, 'shop/assets.bin'), randomBytes(IMAGE_BYTES))
  const app = { name: 'shop', source: './shop', run: { command: 'sleep 3600' }, rollout: { minHealthy: '200ms' } }
  writeFileSync(join(dir, 'deploy.yaml'), stringify(app))
  return join(dir, 'deploy.yaml')
}
