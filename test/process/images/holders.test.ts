import { join } from 'node:path'
import { afterAll, beforeAll, expect, test } from 'vitest'
import { type Daemon, type Sandbox, sandbox } from '../../support/daemons.ts'
import { eventually } from '../../support/wait.ts'
import { expectExit } from '../deploy/fleet.ts'
import { builderFleet, SLOW } from './builder-fleet.ts'

let box: Sandbox
let fleet: Awaited<ReturnType<typeof builderFleet>>

beforeAll(async () => {
  box = await sandbox()
  fleet = await builderFleet(box, ['--upload-limit', '1MiB'])
})
afterAll(() => box?.close())

const build = (on: Daemon, version: string) =>
  on.json<{ digest: string }>('image', 'build', join(box.dir, version), '--name', 'shop', '--version', version)
const start = (version: string, ...flags: string[]) =>
  fleet
    .builder()
    .ctl(
      ...['rollout', 'start', '--group', 'web', '--layer', 'app', '--image', `shop:${version}`],
      ...['--strategy', 'at-once', '--min-healthy', '100ms', '--detach', ...flags],
    )

test('a rollout survives the death of the host that built its image, because a copy is made first', async () => {
  fleet.source('v1', 2_000_000)
  await build(fleet.builder(), 'v1')
  const started = await start('v1')
  await fleet.killBuilder()
  expectExit(started, 0)
  expect(started.stderr).not.toContain('only one member')
  await fleet.untilDone()
})

test('a rollout reports that the only host with its image died, and resumes once the image is rebuilt', async () => {
  await fleet.restartBuilder(SLOW)
  fleet.source('v2', 4_000_000)
  const { digest } = await build(fleet.builder(), 'v2')
  expectExit(await start('v2', '--no-copy'), 0)
  await eventually('n1 to fetch', async () => (await fleet.n1.ctl('image', 'list')).stdout.includes('shop:v2'))
  expect((await fleet.status()).reason).toBe('')
  await fleet.killBuilder()
  await fleet.untilMissing()

  const missing = 'no live member has all of image shop:v2, last held by builder (failed)'
  const sentence = `${missing}: start fleetd on builder, or build or import the same image on any member`
  expect((await fleet.n0.ctl('rollout', 'status')).stdout).toContain(sentence)
  const followed = fleet.n0.ctl('rollout', 'status', '--watch')
  await followed.prints(`n1: ${sentence}`)
  expect((await fleet.n0.ctl('rollout', 'explain', 'n1')).stdout).toContain(`app: ${sentence}`)
  const { findings } = JSON.parse((await fleet.n0.ctl('--format', 'json', 'doctor')).stdout)
  expect(findings.filter(({ check }: { check: string }) => check === 'holders')).toMatchObject([
    { severity: 'problem', what: expect.stringContaining(missing), on: 'builder', run: 'systemctl start fleetd' },
  ])

  expect((await build(fleet.n1, 'v2')).digest).toBe(digest)
  expectExit(await followed, 0)
  expect((await fleet.status()).reason).not.toContain('no live member')
})
