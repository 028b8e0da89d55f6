import { afterAll, beforeAll, describe, expect, test } from 'vitest'
import { type Daemon, type Sandbox, sandbox } from '../support/daemons.ts'
import { FULL } from '../support/full.ts'
import { lacks } from '../support/needs.ts'
import { createWorld, type Host, NAMESPACES, type World } from '../support/netns.ts'
import { addressOf, allSee, allSeeAlive, everFailed, fleetOn, hostsOn, lasting, passed, statuses } from './support.ts'

describe.skipIf(lacks(...NAMESPACES))('network faults among four hosts', () => {
  let world: World
  let box: Sandbox
  let hosts: Host[]
  let daemons: Daemon[]

  beforeAll(async () => {
    world = createWorld()
    box = await sandbox()
    hosts = hostsOn(world, world.lan(), 4)
    daemons = await fleetOn(box, hosts, FULL ? {} : { flags: ['--profile', 'local'] })
  })
  afterAll(async () => {
    await box?.close()
    world?.close()
  })

  test('does not mark any member as failed when a link drops packets in one direction', async () => {
    hosts[0]!.deafTo(addressOf(1))
    await passed(lasting(30, 6))
    for (const daemon of daemons) expect(everFailed(daemon)).toEqual([])
    hosts[0]!.hearAll()
    await allSeeAlive(daemons)
  })

  test('all members are alive after a link stops flapping', async () => {
    for (let round = 0; round < lasting(4, 1); round++) {
      hosts[3]!.cable('eth0', 'down')
      await passed(2)
      hosts[3]!.cable('eth0', 'up')
      await passed(4)
    }
    await allSeeAlive(daemons)
    for (const daemon of daemons) expect([...(await statuses(daemon)).values()]).not.toContain('failed')
  })

  const seconds = lasting(60, 12)
  test(`two halves rejoin automatically after a partition of ${seconds} s`, async () => {
    const halves = [
      [0, 1],
      [2, 3],
    ] as const
    for (const [mine, theirs] of [halves, [...halves].reverse()] as const)
      for (const index of mine!) hosts[index]!.deafTo(...theirs!.map(addressOf))
    await passed(seconds)
    // In a short test run, the partition lasts long enough for members to be suspected, but not always to be marked
    // failed.
    const lost = FULL ? ['failed'] : ['failed', 'suspect']
    for (const half of halves)
      await allSee(
        half.map(index => daemons[index]!),
        Object.fromEntries(
          daemons.map(({ name }, index) => [name, half.some(own => own === index) ? ['alive'] : lost]),
        ),
      )
    for (const host of hosts) host.hearAll()
    await allSeeAlive(daemons, 90)
  })
})
