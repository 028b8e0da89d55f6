import { join } from 'node:path'
import { afterAll, beforeAll, describe, expect, test } from 'vitest'
import { expectExit } from '../process/deploy/fleet.ts'
import { DAEMON, deployOf, NOBODY, OWN_USER, usersOf } from '../process/isolation/app-users.ts'
import { type Daemon, FLEETCTL, FLEETD, type Sandbox, sandbox } from '../support/daemons.ts'
import { lacks } from '../support/needs.ts'
import { eventually } from '../support/wait.ts'
import { BUILD_TIMEOUT_MS, buildRelease, V0_3 } from './old-build.ts'
import { isAlive, membersThat, type Operator, operator } from './support.ts'

// fleetd 0.3 deploys three apps to n0, which is then upgraded. n1 stays on 0.3. The tests run in order.

describe.skipIf(lacks('root'))('apps that fleetd 0.3 deployed', () => {
  let box: Sandbox
  let host: Daemon
  let old: Daemon

  const keyFile = (): string => join(box.dir, 'ci.key')
  const admin = (): Operator => operator(V0_3.fleetctl, box, host)
  const deployer = (daemon = host): Operator => operator(V0_3.fleetctl, box, daemon, keyFile())
  const DB = { services: { db: { port: 5432 } } }

  beforeAll(() => buildRelease(V0_3), BUILD_TIMEOUT_MS)
  beforeAll(async () => {
    box = await sandbox()
    host = await box.start({ name: 'n0', init: true, group: 'web', program: V0_3.fleetd })
    const { publicKey } = await deployer().json<{ publicKey: string }>('key', 'new')
    await admin().json('policy', 'edit', '--add-deployer', publicKey, '--apps', 'blog,wiki', '--groups', 'web')
    const { token } = await admin().json<{ token: string }>('invite')
    old = await box.start({ name: 'n1', group: 'data', program: V0_3.fleetd, join: [token] })
    await admin().json(...deployOf(box, 'billing'))
    await deployer().json(...deployOf(box, 'blog'))
    await deployer().json(...deployOf(box, 'wiki', { user: 'daemon' }))
    await admin().json(...deployOf(box, 'postgres', DB, { group: 'data' }))
    host = await host.restart({ program: FLEETD })
    await membersThat(admin(), 2, isAlive)
  })
  afterAll(() => box?.close())

  test('keep their users and their data through the upgrade and a restart', async () => {
    expectExit(await admin().run('restart', 'blog', '--min-healthy', '100ms'), 0)
    expect(['billing', 'blog', 'wiki'].map(app => usersOf(host, app))).toEqual([[NOBODY], [NOBODY, NOBODY], [DAEMON]])
  })

  test('keep them when the same files are deployed again', async () => {
    await admin().json(...deployOf(box, 'billing'))
    await deployer().json(...deployOf(box, 'wiki', { user: 'daemon' }))
    expect(usersOf(host, 'billing')).toEqual([NOBODY, NOBODY])
    expect(usersOf(host, 'wiki')).toEqual([DAEMON, DAEMON])
  })

  test("a deployer's next release leaves a user that another app has, and takes its data along", async () => {
    await deployer().json(...deployOf(box, 'blog'))
    expect(usersOf(host, 'blog')).toEqual([NOBODY, NOBODY, expect.stringMatching(OWN_USER)])
  })

  test("a host refuses another app's service even if a 0.3 daemon accepted the plan", async () => {
    await deployer(old).json(...deployOf(box, 'blog', DB), '--detach')
    await eventually('the host to refuse the release', async () => {
      const { stdout } = await operator(FLEETCTL, box, host).run('rollout', 'explain', 'n0')
      return stdout.replaceAll(/\s+/g, ' ').includes('service db belongs to app postgres on n1')
    })
    expect(usersOf(host, 'blog')).toHaveLength(3)
  })
})
