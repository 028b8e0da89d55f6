import { randomBytes, randomUUID } from 'node:crypto'
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { afterEach, beforeAll, beforeEach, describe, expect, test } from 'vitest'
import { BUILD_TIMEOUT_MS, buildRelease, V0_2 } from '../../compat/old-build.ts'
import { membersThat, operator, writeRelease } from '../../compat/support.ts'
import { type Daemon, FLEETCTL, FLEETD, type Sandbox, sandbox } from '../../support/daemons.ts'
import { lacks } from '../../support/needs.ts'
import { createWorld, NAMESPACES, type World } from '../../support/netns.ts'
import { natSite } from '../nat-site.ts'
import { allSeeAlive, hostsOn, on } from '../support.ts'

const IMAGE_BYTES = 2_000_000

describe.skipIf(lacks(...NAMESPACES))('hosts behind NAT in a fleet of mixed versions', () => {
  let world: World
  let box: Sandbox

  beforeAll(() => buildRelease(V0_2), BUILD_TIMEOUT_MS)
  beforeEach(async () => {
    world = createWorld()
    box = await sandbox()
  })
  afterEach(async () => {
    await box?.close()
    world?.close()
  })

  test.each([
    ['0.2', V0_2.fleetd],
    ['this version', FLEETD],
  ])(
    'a current host and a fleetd 0.2 host connect through a relay that runs %s',
    async (_version, relayProgram) => {
      const wan = world.lan()
      const [publicHost] = hostsOn(world, wan, 1)
      const hosts = [publicHost!, ...natSite(world, wan, 1, ['new']).hosts, ...natSite(world, wan, 2, ['old']).hosts]
      const programs = [relayProgram, FLEETD, V0_2.fleetd]
      const [relay, ...behindNat] = (await box.fleet(3, at => ({
        ...on(hosts[at]!),
        group: 'web',
        program: programs[at]!,
        flags: ['--profile', 'lan'],
      }))) as [Daemon, Daemon, Daemon]
      await expectRelayed(relay, behindNat)

      relay.kill('SIGKILL')
      await relay.exited()
      const restarted = await relay.restart()
      // fleetd 0.2 retries a failed relay reservation only after ten minutes, so a 0.2 host may not reconnect to a 0.2
      // relay in time. That case involves no current code, so restart the 0.2 host. The host on the current version
      // must recover without help.
      if (relayProgram === V0_2.fleetd) {
        behindNat[1].kill('SIGKILL')
        await behindNat[1].exited()
        behindNat[1] = await behindNat[1].restart()
      }
      await expectRelayed(restarted, behindNat)

      const { code, stdout, stderr } = await behindNat[0].ctl('--timeout', '90s', 'deploy', writeRelease(box, 'shop'))
      expect(code, stderr + stdout).toBe(0)
      for (const { name } of [relay, ...behindNat]) expect(stderr + stdout).toContain(`${name}: healthy`)
    },
    400_000,
  )

  /** Checks that relaying works, by making each NATed host fetch an image that only the other has. */
  async function expectRelayed(relay: Daemon, [a, b]: readonly [Daemon, Daemon]): Promise<void> {
    await allSeeAlive([relay, a, b], 90)
    for (const daemon of [a, b])
      await membersThat(operator(FLEETCTL, box, daemon), 2, ({ addrs }) =>
        addrs.some(address => address.endsWith('/p2p-circuit')),
      )
    for (const [from, to] of [
      [a, b],
      [b, a],
    ] as const) {
      const [file, version] = [join(box.dir, 'disk.img'), randomUUID()]
      writeFileSync(file, randomBytes(IMAGE_BYTES))
      const image = [file, '--name', 'disk', '--version', version, '--kind', 'file']
      const { digest } = await from.json<{ digest: string }>('image', 'build', ...image)
      await operator(FLEETCTL, box, to).json('--timeout', '60s', 'image', 'fetch', digest)
      const { peers } = await to.json<{ peers: { name: string; bytes: number }[] }>('image', 'peers', digest)
      expect(peers.filter(({ bytes }) => bytes > 0)).toMatchObject([{ name: from.name, bytes: IMAGE_BYTES }])
    }
  }
})
