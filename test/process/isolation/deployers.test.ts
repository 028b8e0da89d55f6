import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { afterAll, beforeAll, describe, expect, test } from 'vitest'
import { formatKeyFile } from '../../../protocol/index.ts'
import { BUILD_TIMEOUT_MS, buildRelease, V0_3 } from '../../compat/old-build.ts'
import { operator } from '../../compat/support.ts'
import { type CtlResult, type Daemon, fleetctl, type Sandbox, sandbox } from '../../support/daemons.ts'
import { getJson } from '../../support/http.ts'
import { lacks } from '../../support/needs.ts'
import { eventually } from '../../support/wait.ts'
import { type DeployerFleet, deployerFleet } from '../deploy/deployer-fleet.ts'
import { expectExit } from '../deploy/fleet.ts'
import { DAEMON, deployOf, NOBODY, OWN_USER, recordUser, usersOf } from './app-users.ts'

// The deployer key is for the app `shop` in group web. Apps run on n0, and the database on n1. The tests run in order.

const ON_N1 = { placement: { hosts: ['n1'] } }

describe.skipIf(lacks('root'))('a deployer key under a root daemon', () => {
  let box: Sandbox
  let fleet: DeployerFleet
  let host: Daemon

  const keyFile = (): string => join(box.dir, 'ci.key')
  const overTls = (...args: string[]) =>
    fleetctl(['--api', fleet.address, '--key', keyFile(), ...args], { FLEETCTL_API_FINGERPRINT: fleet.fingerprint })
  const onSocket = (...args: string[]) => fleetctl(['--api', `unix:${host.socket}`, '--key', keyFile(), ...args])
  /** fleetctl 0.3 does not tell the preflight check who will sign, so that check applies none of the key's limits. */
  const unchecked = (...args: string[]) => operator(V0_3.fleetctl, box, host, keyFile()).run(...args)
  async function succeeds(run: PromiseLike<CtlResult>): Promise<string> {
    const result = await run
    expectExit(result, 0)
    return result.stderr
  }
  const release = (app: string, run?: object, more?: object): string[] =>
    deployOf(box, app, run, { placement: { hosts: ['n0'] }, ...more })
  const userOf = (app: string): string | undefined => usersOf(host, app).at(-1)
  const offering = (service: string) => ({ services: { [service]: { port: 5432, drain: '10ms' } } })

  beforeAll(() => buildRelease(V0_3), BUILD_TIMEOUT_MS)
  beforeAll(async () => {
    box = await sandbox()
    fleet = await deployerFleet(box, ['web', 'web'])
    host = fleet.daemons[0]!
    writeFileSync(keyFile(), formatKeyFile(fleet.key), { mode: 0o600 })
  })
  afterAll(() => box?.close())

  test("an operator's app does not get the default user if an app with a deployer key has it", async () => {
    await succeeds(host.ctl(...release('shop')))
    expect(await succeeds(host.ctl(...release('billing')))).toContain('gets a user of its own')
    expect([userOf('shop'), userOf('billing')]).toEqual([NOBODY, expect.stringMatching(OWN_USER)])
  })

  test('an operator who shares a user with such an app is warned, and the key can then run no command', async () => {
    const warnings = await succeeds(host.ctl(...release('billing', { user: 'nobody' })))
    expect(warnings).toMatch(/billing shares the user nobody with shop.*deployer key.*user: auto/)
    const { code, stdout, stderr } = await onSocket('run', 'shop', '--', 'cat', join(host.dir, 'data/billing/starts'))
    expect([code === 0, stdout]).toEqual([false, ''])
    expect(stderr).toContain('shop shares its user with billing')
  })

  test("its release leaves a shared user, even if only an undeployed app's data has it", async () => {
    await succeeds(host.ctl('undeploy', 'billing'))
    await succeeds(unchecked(...release('shop')))
    expect(usersOf(host, 'shop')).toEqual([NOBODY, expect.stringMatching(OWN_USER)])
  })

  test('it cannot choose a user for the program, its hooks, its checks, preDeploy or a command', async () => {
    const own = userOf('shop')
    const run = {
      user: 'daemon',
      hooks: { drain: recordUser('hook') },
      checks: [{ exec: recordUser('check'), interval: '500ms' }],
    }
    const warnings = await succeeds(overTls(...release('shop', run, { preDeploy: recordUser('pre-deploy') })))
    expect(warnings).toMatch(/shop gets a user of its own.*may not choose the user daemon.*--users daemon/)
    await succeeds(overTls('run', 'shop', '--', 'sh', '-c', recordUser('run')))
    await succeeds(unchecked(...release('shop', { user: '60001:daemon' })))
    for (const file of ['check', 'hook', 'pre-deploy', 'run'])
      expect(new Set(usersOf(host, 'shop', file)), file).toEqual(new Set([own]))
    expect(usersOf(host, 'shop').slice(1)).toEqual([own, own, own])
  })

  test('a deploy through the socket also warns that the app gets its own user', async () => {
    const warnings = await succeeds(onSocket(...release('shop', { user: 'nobody' }), '--dry-run'))
    expect(warnings).toContain('shop gets a user of its own')
    expect(warnings).not.toContain('shares the user')
  })

  test('it can choose a user that the policy grants it', async () => {
    const grant = ['--apps', 'shop', '--groups', 'web', '--users', 'daemon']
    await host.json('policy', 'edit', '--add-deployer', fleet.key.publicKey, ...grant)
    expect((await host.ctl('policy', 'show')).stdout).toContain('users daemon')
    expect(await succeeds(overTls(...release('shop', { user: 'daemon' })))).not.toContain('of its own')
    expect(userOf('shop')).toBe(DAEMON)
  })

  test("it cannot declare another app's service, with or without the preflight check", async () => {
    await succeeds(host.ctl(...release('postgres', offering('db'), ON_N1)))
    await eventually('the service to be known', async () =>
      JSON.stringify(await getJson(host, '/v1/services')).includes('"db"'),
    )
    for (const ctl of [overTls, unchecked]) {
      const { code, stderr } = await ctl(...release('shop', offering('db')))
      expect(code).not.toBe(0)
      expect(stderr).toContain('service db belongs to app postgres on n1')
    }
    const { services } = await getJson<{ services: { nodeName: string }[] }>(host, '/v1/services')
    expect(services.map(({ nodeName }) => nodeName)).toEqual(['n1'])
  })

  test('nor can it while that app runs nowhere', async () => {
    const isOffered = async () => JSON.stringify(await getJson(host, '/v1/services')).includes('"queue"')
    await succeeds(host.ctl('tags', '--set', 'role=queue'))
    await succeeds(host.ctl(...release('broker', offering('queue'), { placement: { tags: { role: 'queue' } } })))
    await eventually('the service to be known', isOffered)
    await succeeds(host.ctl('tags', '--delete', 'role'))
    await eventually('the service to end', async () => !(await isOffered()))
    for (const ctl of [overTls, unchecked])
      expect((await ctl(...release('shop', offering('queue')))).stderr).toContain('service queue belongs to app broker')
    expect(await isOffered()).toBe(false)
  })

  test("an operator can, with a warning, and the key's releases then keep the service", async () => {
    const warnings = await succeeds(host.ctl(...release('shop', offering('db'))))
    expect(warnings).toContain('app postgres on n1 also offers the service db')
    await succeeds(overTls(...release('shop', offering('db'))))
  })

  test("an operator who deploys the database is warned that the key's app has its service", async () => {
    const warnings = await succeeds(host.ctl(...release('postgres', offering('db'), ON_N1), '--dry-run'))
    expect(warnings).toContain('app shop on n0 also offers the service db')
  })
})
