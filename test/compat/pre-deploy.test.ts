import { existsSync } from 'node:fs'
import { join } from 'node:path'
import { afterAll, beforeAll, expect, test } from 'vitest'
import { stringify } from 'yaml'
import type { ImageList } from '../../protocol/index.ts'
import { expectExit, writeFiles } from '../process/deploy/fleet.ts'
import { type Daemon, FLEETCTL, type Sandbox, sandbox } from '../support/daemons.ts'
import { BUILD_TIMEOUT_MS, buildRelease, V0_2 } from './old-build.ts'
import { isAlive, membersThat, type Operator, operator } from './support.ts'

// Version 0.2 does not support preDeploy. These tests check that neither fleetctl 0.2 nor fleetd 0.2 can start a
// rollout that would skip a release's preDeploy command.

let box: Sandbox
let host: Daemon
let ctl: Operator
let start: string[]

beforeAll(() => buildRelease(V0_2), BUILD_TIMEOUT_MS)
beforeAll(async () => {
  box = await sandbox()
  host = await box.start({ name: 'n0', init: true, group: 'web' })
  ctl = operator(FLEETCTL, box, host)
  const run = { command: 'touch "$FLEET_DATA/started"; exec sleep 3600' }
  const file = { name: 'shop', group: 'web', source: '.', preDeploy: 'true', run }
  const directory = writeFiles(join(box.dir, 'shop'), { 'deploy.yaml': stringify(file) })
  // With --sign, `deploy` stores the release but does not start a rollout.
  expectExit(await ctl.run('deploy', directory, '--sign', 'unused.plan'), 0)
  const { digest } = (await ctl.json<ImageList>('image', 'list')).images[0]!
  start = ['rollout', 'start', '--group', 'web', '--layer', 'shop', '--image', digest, '--min-healthy', '100ms']
})
afterAll(() => box?.close())

const hasStarted = (): boolean => existsSync(join(host.dir, 'data/shop/started'))

test('rejects rollout start from fleetctl 0.2 for a release with preDeploy', async () => {
  const result = await operator(V0_2.fleetctl, box, host).run(...start)
  expect(result).toMatchObject({ code: 5, stderr: expect.stringMatching(/preDeploy.*upgrade fleetctl/s) })
  expect(hasStarted()).toBe(false)
})

test('rejects rollout start through a 0.2 daemon for a release with preDeploy', async () => {
  const { token } = await ctl.json<{ token: string }>('invite', '--group', 'office')
  const old = await box.start({ name: 'n1', group: 'office', program: V0_2.fleetd, join: [token] })
  await membersThat(operator(FLEETCTL, box, old), 2, isAlive)
  const result = await operator(FLEETCTL, box, old).run(...start)
  expect(result).toMatchObject({ code: 5, stderr: expect.stringContaining('too old for preDeploy') })
  expect(hasStarted()).toBe(false)
  expectExit(await operator(FLEETCTL, box, old).run('leave'), 0)
  await membersThat(ctl, 1, isAlive)
})

test('fleetctl 0.2 can roll out a release whose preDeploy has already run', async () => {
  expectExit(await ctl.run(...start), 0)
  const plain = {
    name: 'shop',
    group: 'web',
    source: '.',
    run: { command: 'exec sleep 3600' },
    rollout: { minHealthy: '100ms' },
  }
  const directory = writeFiles(join(box.dir, 'plain'), { 'deploy.yaml': stringify(plain) })
  expectExit(await ctl.run('deploy', directory), 0)
  expectExit(await operator(V0_2.fleetctl, box, host).run(...start), 0)
})
