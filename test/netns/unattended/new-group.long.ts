import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { afterEach, beforeAll, beforeEach, describe, expect, test } from 'vitest'
import { BUILD_TIMEOUT_MS, buildRelease, V0_2 } from '../../compat/old-build.ts'
import { operator } from '../../compat/support.ts'
import { type Daemon, type Sandbox, sandbox } from '../../support/daemons.ts'
import { lacks } from '../../support/needs.ts'
import { createWorld, NAMESPACES, type World } from '../../support/netns.ts'
import { addHost, votersBecome } from '../../support/voters.ts'
import { allSeeAlive, hostsOn, on } from '../support.ts'
import { deploy } from './site-app.ts'

let box: Sandbox
let world: World
beforeEach(async () => {
  box = await sandbox()
  world = createWorld()
})
afterEach(async () => {
  await box.close()
  world.close()
})

async function leave(daemon: Daemon): Promise<void> {
  expect(await daemon.json('leave')).toEqual({ left: true })
  await daemon.exited()
}

describe.skipIf(lacks(...NAMESPACES))('new groups after the founding node has left', () => {
  beforeAll(() => buildRelease(V0_2), BUILD_TIMEOUT_MS)

  test('an app deploys to a new group, and the founding node becomes a voter of that group on rejoining', async () => {
    const hosts = hostsOn(world, world.lan(), 4)
    const [founder, second] = (await box.fleet(2, at => ({ ...on(hosts[at]!), group: 'web' }))) as [Daemon, Daemon]
    await allSeeAlive([founder, second])
    await leave(founder)
    expect(readFileSync(join(founder.dir, 'format'), 'utf8')).toBe('2\n')
    const third = await addHost(box, second, on(hosts[2]!))
    await votersBecome(third, [second])
    await leave(second)

    const heir = await third.restart()
    const db = await addHost(box, heir, { ...on(hosts[3]!), group: 'db' })
    await votersBecome(db, 1, 'db')
    await deploy(box, db, 'db', 'v1')

    // Restart the founder in isolation, to check that it can no longer create a second ledger for the group.
    hosts[0]!.cable('eth0', 'down')
    const returned = await founder.restart({ init: false })
    expect((await returned.ctl('ledger', 'show', 'db')).code).not.toBe(0)
    hosts[0]!.cable('eth0', 'up')
    await returned.json('join', '10.77.0.3:7946')
    await votersBecome(returned, [returned, heir, db], 'db')
    expect(await returned.json('ledger', 'show', 'db')).toMatchObject({ generation: 1 })
  }, 400_000)

  test('a new group gets voters after most original members leave at once', async () => {
    const hosts = hostsOn(world, world.lan(), 6)
    const first = await box.fleet(3, at => ({ ...on(hosts[at]!), group: 'web' }))
    await votersBecome(first[2]!, 3)
    await Promise.all(first.slice(0, 2).map(daemon => daemon.ctl('leave').then(daemon.exited)))
    const db = await Promise.all(hosts.slice(3).map(host => addHost(box, first[2]!, { ...on(host), group: 'db' })))
    await votersBecome(db[0]!, db, 'db')
  }, 400_000)

  test('an app deploys to a new group after all original hosts are replaced', async () => {
    const hosts = hostsOn(world, world.lan(), 5)
    const [founder, heir] = (await box.fleet(2, at => ({ ...on(hosts[at]!), group: 'web' }))) as [Daemon, Daemon]
    await allSeeAlive([founder, heir])
    await leave(founder)
    await operator(V0_2.fleetctl, box, heir).json('revoke', founder.name, '--reason', 'retired')

    // The founder handed its role as the initial voter of new groups to `heir`. Now that the founder is revoked, new
    // hosts accept that handover only if `heir` vouches for it.
    const fresh = await Promise.all(hosts.slice(2, 4).map(host => addHost(box, heir, on(host))))
    await votersBecome(heir, 3)
    await leave(heir)
    await fresh[0]!.json('revoke', heir.name, '--reason', 'retired')

    const db = await addHost(box, fresh[0]!, { ...on(hosts[4]!), group: 'db' })
    await votersBecome(db, 3, 'db')
    await deploy(box, db, 'db', 'v1')
  }, 400_000)
})
