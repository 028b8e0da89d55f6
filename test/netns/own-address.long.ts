import { afterEach, beforeEach, describe, expect, test } from 'vitest'
import { BUILD_TIMEOUT_MS, buildOldRelease, OLD_FLEETD } from '../compat/old-build.ts'
import { type Sandbox, sandbox } from '../support/daemons.ts'
import { lacks } from '../support/needs.ts'
import { createWorld, type Host, type Lan, NAMESPACES, type World } from '../support/netns.ts'
import { addressesAt, DOCKER, docker, hostAt, multiaddr } from './bridge-hosts.ts'
import { addressOf, allSee, allSeeAlive, on } from './support.ts'

describe.skipIf(lacks(...NAMESPACES))('hosts that share the address 172.17.0.1', () => {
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

  test(
    'a node does not mistake its own docker0 address for the address of a killed member',
    async () => {
      await buildOldRelease()
      // docker0 is active on one observer, idle on another and absent on the third.
      const idle = (host: Host): void => host.bridge('docker0', `${DOCKER}/16`, 'idle')
      const hosts = [docker, idle, () => {}, docker].map((prepare, index) => hostAt(world, lan, index, prepare))
      const daemons = await box.fleet(4, index => ({
        ...on(hosts[index]!),
        ...(index === 3 ? { program: OLD_FLEETD } : {}),
      }))
      const observers = daemons.slice(0, 3)
      await allSeeAlive(daemons)
      expect((await addressesAt(daemons[3]!, 'n3'))[0]).toBe(multiaddr(DOCKER))
      for (const observer of observers)
        expect(await addressesAt(observer, 'n3')).toEqual([multiaddr(addressOf(3)), multiaddr(DOCKER)])

      daemons[3]!.kill('SIGKILL')
      await allSee(observers, { n0: 'alive', n1: 'alive', n2: 'alive', n3: 'failed' })
      for (const { stdout } of await Promise.all(observers.map(observer => observer.ctl('doctor'))))
        expect(stdout).toContain('n3 has failed: the host is up, but fleetd is not running')
      // Check that the dials were refused, because the failure detector takes a refusal as proof of a crash.
      for (const observer of observers.slice(0, 2)) expect(observer.log()).toContain('"failure":"refused"')
    },
    BUILD_TIMEOUT_MS,
  )
})
