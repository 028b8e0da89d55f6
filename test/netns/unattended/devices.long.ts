import { randomBytes } from 'node:crypto'
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { describe, expect, onTestFinished, test } from 'vitest'
import { stringify } from 'yaml'
import { type AppView, seededRandom } from '../../../protocol/index.ts'
import { expectExit, writeFiles } from '../../process/deploy/fleet.ts'
import { sandbox } from '../../support/daemons.ts'
import { lacks } from '../../support/needs.ts'
import { createWorld, type Host, NAMESPACES } from '../../support/netns.ts'
import { hostsOn, on } from '../support.ts'
import { type Machine, served } from './lan-fleet.ts'

const DEVICES = 12
const BASE_BYTES = 1_000_000
/** The number of bytes that change in each release. The new bytes are incompressible. */
const CHANGE_BYTES = 100_000
const POLL = { timeout: 1_200_000, interval: 2_000 }

/** Starts an always-online `shore` host and a group of devices that run v0. The last device then stays offline. */
async function ships(rollout: object) {
  const world = createWorld()
  const box = await sandbox()
  onTestFinished(async () => {
    await box.close()
    world.close()
  })
  const [first, ...hosts] = hostsOn(world, world.lan(), DEVICES + 2)
  const flags = ['--profile', 'lan']
  const shore = await box.start({ ...on(first), group: 'shore', init: true, flags })
  const { token } = await shore.json<{ token: string }>('invite', '--group', 'ships', '--class', 'intermittent')
  const devices: Machine[] = []
  for (const host of hosts) devices.push({ ...(await box.start({ ...on(host), join: [token], flags })), host })

  const base = randomBytes(BASE_BYTES)
  function release(version: string, pace = rollout): string[] {
    const run = {
      command: ['busybox', 'httpd', '-f', '-p', '8080'],
      // Fourteen daemons share the processors, so an answer can take longer than the interval.
      checks: [{ http: 'http://127.0.0.1:8080/version', interval: '1s', timeout: '10s' }],
    }
    const directory = writeFiles(join(box.dir, version), {
      'src/version': version,
      'deploy.yaml': stringify({
        name: 'nav',
        group: 'ships',
        source: 'src',
        run,
        rollout: { minHealthy: '2s', ...pace },
      }),
    })
    writeFileSync(join(directory, 'src/base.bin'), base)
    writeFileSync(join(directory, 'src/change.bin'), randomBytes(CHANGE_BYTES))
    return ['deploy', directory, '--version', version]
  }
  expectExit(await shore.ctl(...release('v0', { strategy: 'at-once' })), 0)
  await expect.poll(() => devices.map(served), POLL).toEqual(devices.map(() => 'v0'))
  for (const host of hosts) host.rateBothWays('eth0', '1mbit')
  const stored = devices.pop()!
  stored.host.cable('eth0', 'down')
  return { box, shore, devices, stored, release }
}

/**
 * Keeps toggling a host's link: up for 20 to 40 s, then down for 60 to 180 s, so the host is online 20% of the time.
 */
function comeAndGo({ cable }: Host, seed: number): void {
  const random = seededRandom(seed)
  let timer: NodeJS.Timeout
  const enter = (isOnline: boolean, share = 1): void => {
    cable('eth0', isOnline ? 'up' : 'down')
    const ms = isOnline ? 20_000 + random.int(20_000) : 60_000 + random.int(120_000)
    timer = setTimeout(enter, ms * share, !isOnline)
  }
  enter(random.int(5) === 0, random.int(1_000) / 1_000)
  onTestFinished(() => clearTimeout(timer))
}

const linkBytes = ({ host }: Machine): number[] =>
  ['rx', 'tx'].map(way => Number(host.run('cat', `/sys/class/net/eth0/statistics/${way}_bytes`)))

describe.skipIf(lacks(...NAMESPACES, 'busybox', 'curl', 'tc'))(
  'twelve intermittently connected devices',
  { timeout: 1_500_000 },
  () => {
    test.each([
      ['each updating by itself', { coordination: 'local' }],
      ['sharing a budget', {}],
    ])('devices that are online a fifth of the time converge on the latest release, %s', async (mode, rollout) => {
      const { box, shore, devices, stored, release } = await ships(rollout)
      const before = devices.map(linkBytes)
      const began = performance.now()
      for (const [seed, { host }] of devices.entries()) comeAndGo(host, seed)

      let last: string[] = []
      for (const version of ['v1', 'v2', 'v3']) {
        last = release(version)
        const result = await shore.ctl(...last)
        console.log(result.stdout + result.stderr)
        expectExit(result, 0)
      }
      await expect.poll(() => devices.map(served), POLL).toEqual(devices.map(() => 'v3'))
      const used = devices.map((device, at) => linkBytes(device).map((bytes, way) => bytes - before[at][way]))
      const kB = (way: number): string => {
        const all = used.map(bytes => Math.round(bytes[way] / 1_000))
        return `${Math.round(all.reduce((a, b) => a + b) / DEVICES)} kB (${Math.min(...all)} to ${Math.max(...all)})`
      }
      const seconds = Math.round((performance.now() - began) / 1_000)
      console.log(
        `${mode}: in ${seconds} s a device received ${kB(0)} and sent ${kB(1)}; a change is ${CHANGE_BYTES / 1_000} kB`,
      )

      const [{ hosts }] = (await shore.json<{ apps: AppView[] }>('status', 'nav')).apps
      const behind = hosts.find(({ name }) => name === stored.name)
      expect(behind).toMatchObject({ version: 'nav:v0', behind: 3 })
      expect(Math.abs(Date.now() - behind.lastSeen - seconds * 1_000)).toBeLessThan(90_000)
      expect((await shore.ctl('status', 'nav')).stdout).toMatch(
        /n13: .* last seen \d.* ago running nav:v0, 3 releases behind/,
      )

      const bundle = join(box.dir, 'nav.bundle')
      expectExit(await shore.ctl(...last, '--export', bundle), 0)
      expectExit(await stored.ctl('image', 'import', bundle), 0)
      await expect.poll(() => served(stored), POLL).toBe('v3')
    })
  },
)
