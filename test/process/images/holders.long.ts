import { afterAll, beforeAll, expect, test } from 'vitest'
import { type Sandbox, sandbox } from '../../support/daemons.ts'
import { deploy, expectExit } from '../deploy/fleet.ts'
import { builderFleet, SLOW } from './builder-fleet.ts'

let box: Sandbox
let fleet: Awaited<ReturnType<typeof builderFleet>>

beforeAll(async () => {
  box = await sandbox()
  fleet = await builderFleet(box, SLOW)
})
afterAll(() => box?.close())

test('deploy --detach warns if only one member has the image', async () => {
  const file = { name: 'blog', group: 'web', run: { command: ['sleep', '3600'] } }
  const deployed = await deploy(fleet.builder(), fleet.source('blog', 4_000_000), file, '--detach')
  expectExit(deployed, 0)
  expect(deployed.stderr).toMatch(/only one member has blog:.*the copy to n\d is not complete/)
  await fleet.killBuilder()
  await fleet.untilMissing()
  const followed = fleet.n0.ctl('rollout', 'status', '--watch')
  await followed.prints('n1: no live member')
  await fleet.restartBuilder([])
  expectExit(await followed, 0)
  expect((await followed).stdout).toMatch(/^n1: no live member has all of image blog:.*builder \(failed\)/m)
})
