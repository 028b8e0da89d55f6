import { existsSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { expect, onTestFinished, test } from 'vitest'
import type { RolloutHistory } from '../../../protocol/index.ts'
import { type Daemon, sandbox } from '../../support/daemons.ts'
import { deploy, expectExit, IMPATIENT, PATIENT, untilAlive } from '../deploy/fleet.ts'
import { deployOf, POLL, running } from './support.ts'

// Tests deploys to offline devices, with and without --export.

/** Starts the operator's host (`shore`), and one host in group web for each node class in `classes`. */
async function fleet(...classes: string[]) {
  const box = await sandbox()
  onTestFinished(() => box.close())
  const shore = await box.start({ name: 'shore', group: 'shore', init: true })
  const { token } = await shore.json<{ token: string }>('invite', '--group', 'web')
  const hosts: Daemon[] = []
  for (const each of classes) hosts.push(await box.start({ name: `n${hosts.length}`, class: each, join: [token] }))
  await untilAlive(shore, classes.length + 1)
  const accepted = async (...args: string[]): Promise<string> => {
    const result = await shore.ctl(...args)
    expectExit(result, 0)
    return result.stdout + result.stderr
  }
  return { box, shore, hosts, accepted, bundle: join(box.dir, 'nav.bundle') }
}

async function kill(...daemons: Daemon[]): Promise<void> {
  for (const daemon of daemons) daemon.kill('SIGKILL')
  await Promise.all(daemons.map(daemon => daemon.exited()))
}

const runs = (host: Daemon, version: string) => expect.poll(() => running([host], 'nav'), POLL).toEqual([version])
const historyOf = async (shore: Daemon) =>
  (await shore.json<RolloutHistory>('rollout', 'history', '--group', 'web')).generations.map(
    ({ image, phase }) => `${image.version} ${phase}`,
  )

test('a device installs its first release from a bundle, and exporting again starts no new rollout', async () => {
  const { box, shore, hosts, accepted, bundle } = await fleet('intermittent', 'intermittent')
  await kill(hosts[1])
  const args = [...deployOf(box, 'nav', 'v1'), '--export', bundle]
  expect(await accepted(...args)).toContain(
    'has reached 1 of 2 hosts, and will continue automatically when these offline devices reconnect: n1',
  )
  expect(await accepted('status')).toMatch(
    /nav +web +v1 +1\/2 +1\/2 .*\n\nnav on n1: .* running nothing, 1 release behind\n$/s,
  )
  await accepted('doctor')
  await accepted(...args)
  expect(await historyOf(shore)).toEqual(['nav:v1 rolling'])

  await kill(shore, hosts[0])
  const device = await hosts[1].restart()
  expectExit(await device.ctl('image', 'import', bundle), 0)
  await runs(device, 'v1')
})

test('deploy --export does not write a bundle if the release fails on online hosts', async () => {
  const { box, shore, hosts, accepted, bundle } = await fleet('cloud', 'intermittent')
  await accepted(...deployOf(box, 'nav', 'v1'))
  await kill(hosts[1])
  expectExit(
    await shore.ctl(...deployOf(box, 'nav', 'bad', { check: 'false', rollout: IMPATIENT }), '--export', bundle),
    3,
  )
  expect(existsSync(bundle)).toBe(false)
  await accepted(...deployOf(box, 'nav', 'v2'), '--export', bundle)
  await runs(hosts[0], 'v2')

  await kill(shore, hosts[0])
  const device = await hosts[1].restart()
  expectExit(await device.ctl('image', 'import', bundle), 0)
  await runs(device, 'v2')
})

test('rejects an export that would bypass the budget of an active rollout', async () => {
  const { box, shore, hosts, accepted, bundle } = await fleet('intermittent', 'intermittent', 'intermittent')
  await accepted(...deployOf(box, 'nav', 'v1'))
  await kill(hosts[2])
  const args = deployOf(box, 'nav', 'v2', { check: 'false', rollout: { canary: 1 } })
  await accepted(...args, '--detach')
  expect(await shore.ctl(...args, '--detach', '--export', bundle)).toMatchObject({
    code: 6,
    stderr: expect.stringContaining('without the max-unavailable limit'),
  })
  expect(await historyOf(shore)).toEqual(['nav:v2 canary', 'nav:v1 done'])
})

test('deploying a release again replaces its expired, locally coordinated plan with a new one', async () => {
  const { box, shore, hosts, accepted } = await fleet('intermittent')
  await kill(hosts[0])
  const release = (expires: string) => deployOf(box, 'nav', 'v1', { rollout: { coordination: 'local', expires } })
  expect(await accepted(...release('5s'), '--format', 'json')).toContain('offline devices reconnect: n0')
  await accepted(...release('1h'))
  await runs(await hosts[0].restart(), 'v1')
  expect(await historyOf(shore)).toHaveLength(2)
})

test('rejects an invalid export before deploying anything', async () => {
  const { box, shore, bundle } = await fleet('cloud', 'intermittent')
  const args = deployOf(box, 'nav', 'v1')
  for (const [command, cause] of [
    [[...args, '--export', join(box.dir, 'missing/nav.bundle')], 'no such file'],
    [[...args, '--export', box.dir], 'is a directory'],
    [[...args, '--export', '-'], 'name a file'],
    [[...args, '--export', bundle, '--sign', join(box.dir, 'plan')], 'approved first'],
    [[...args, '--export', bundle, '--detach'], 'share a max-unavailable budget'],
    [[...deployOf(box, 'nav', 'v2', { placement: { replicas: 1 } }), '--export', bundle], 'has a placement'],
  ])
    expect(await shore.ctl(...command)).toMatchObject({ code: 2, stderr: expect.stringContaining(cause) })
  expect(await historyOf(shore)).toEqual([])
})

test('a deploy reuses the current secret versions if all devices are offline', async () => {
  const { box, shore, hosts, accepted, bundle } = await fleet('intermittent', 'intermittent')
  await kill(hosts[1])
  writeFileSync(join(box.dir, 'token'), 'correct horse')
  await accepted('secret', 'set', 'TOKEN', '--group', 'web', '--from-file', join(box.dir, 'token'))
  const release = (version: string) => {
    const command = `echo "$$ ${version} $TOKEN" >> $FLEET_DATA/starts; exec sleep 3600`
    const file = { name: 'nav', group: 'web', run: { command, secrets: ['TOKEN'] }, rollout: PATIENT }
    return deploy(shore, join(box.dir, 'nav'), file, '--version', version, '--export', bundle)
  }
  expectExit(await release('v1'), 0)
  await kill(hosts[0])
  const second = await release('v2')
  expectExit(second, 0)
  expect(second.stderr).toMatch(/reuses the secret versions of the current release.*the bundle holds no secrets/s)

  await kill(shore)
  const lacking = await hosts[1].restart()
  expect((await lacking.ctl('image', 'import', bundle)).stderr).toMatch(/cannot run nav:v2 yet.* secret TOKEN/)
  await kill(lacking)
  const holder = await hosts[0].restart()
  expect(await holder.ctl('image', 'import', bundle)).toMatchObject({ code: 0, stderr: '' })
  await runs(holder, 'v2 correct horse')
})

test('an undo that waits for an offline device does not block the next deploy', async () => {
  const { box, shore, hosts, accepted } = await fleet('intermittent', 'intermittent', 'intermittent')
  const rollout = { coordination: 'local' }
  await accepted(...deployOf(box, 'nav', 'v1', { rollout }))
  await kill(hosts[2])
  await accepted(...deployOf(box, 'nav', 'v2', { rollout }))
  await kill(hosts[1])
  await accepted('rollout', 'undo', '--group', 'web')
  await runs(hosts[0], 'v1')
  expect(await accepted(...deployOf(box, 'nav', 'v3', { rollout }))).toContain(
    'supersedes the unfinished rollout of nav:v2',
  )
  for (const host of hosts.slice(1)) await runs(await host.restart(), 'v3')
  expect(await historyOf(shore)).toMatchObject({ 1: 'nav:v2 aborted' })
})

test('a rollback that waits for an offline device does not block the next deploy', async () => {
  const { box, shore, hosts, accepted } = await fleet('intermittent', 'intermittent', 'intermittent')
  const rollout = { coordination: 'local' }
  await accepted(...deployOf(box, 'nav', 'v1', { rollout }))
  await kill(hosts[2])
  await accepted(...deployOf(box, 'nav', 'v2', { rollout }))
  await kill(hosts[1])
  expect(await accepted('rollback', 'nav')).toContain('these offline devices reconnect: n1, n2')
  await runs(hosts[0], 'v1')
  await accepted(...deployOf(box, 'nav', 'v3', { rollout }))
  for (const host of hosts.slice(1)) await runs(await host.restart(), 'v3')
  expect(await historyOf(shore)).toMatchObject({ 1: 'nav:v1 done', 2: 'nav:v2 done' })
})

test('a deploy replaces a rollout that is waiting for offline devices, unless an operator paused it', async () => {
  const { box, shore, hosts, accepted } = await fleet('intermittent', 'intermittent')
  await accepted(...deployOf(box, 'nav', 'v1'))
  await kill(...hosts)
  const away = async () => (await shore.json('members', '--status', 'away')).members
  await expect.poll(away, { timeout: 180_000, interval: 2_000 }).toHaveLength(2)
  for (const version of ['v2', 'v3']) await accepted(...deployOf(box, 'nav', version))
  await accepted('rollout', 'pause', '--group', 'web')
  expectExit(await shore.ctl(...deployOf(box, 'nav', 'v4')), 6)
  await accepted('rollout', 'resume', '--group', 'web')
  await runs(await hosts[1].restart(), 'v3')
  await expect.poll(() => historyOf(shore), POLL).toEqual(['nav:v3 done', 'nav:v2 aborted', 'nav:v1 done'])
  await runs(await hosts[0].restart(), 'v3')
})
