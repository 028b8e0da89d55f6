import { join } from 'node:path'
import { expect, onTestFinished, test, vi } from 'vitest'
import type { RolloutHistory } from '../../../protocol/index.ts'
import { type Daemon, sandbox } from '../../support/daemons.ts'
import { expectExit, IMPATIENT, untilAlive } from '../deploy/fleet.ts'
import { deployOf, POLL, running, startsOf } from './support.ts'

// Tests rollback, restart, undeploy, scale and undo for devices that are offline.

vi.setConfig({ testTimeout: 600_000 })

const LOCAL = { rollout: { coordination: 'local' } }

async function kill(host: Daemon): Promise<void> {
  host.kill('SIGKILL')
  await host.exited()
}

/** Starts the operator's host and one device, and deploys v1 and v2 of nav. */
async function fleet(options: object = LOCAL) {
  const box = await sandbox()
  onTestFinished(() => box.close())
  const hosts = { shore: await box.start({ name: 'shore', group: 'shore', init: true }) } as Record<string, Daemon>
  const { token } = await hosts.shore!.json<{ token: string }>('invite', '--group', 'web')
  hosts.ship = await box.start({ name: 'ship', class: 'intermittent', join: [token] })
  await untilAlive(hosts.shore!, 2)
  /** Makes sure that only this host's daemon runs. */
  const only = async (name: string): Promise<Daemon> => {
    await Promise.all(Object.values(hosts).map(kill))
    hosts[name] = await hosts[name]!.restart()
    return hosts[name]
  }
  const accepted = async (...args: string[]) => expectExit(await hosts.shore!.ctl(...args), 0)
  for (const version of ['v1', 'v2']) await accepted(...deployOf(box, 'nav', version, options))
  const bundle = join(box.dir, 'nav.bundle')
  return {
    box,
    hosts,
    accepted,
    runs: (...versions: string[]) => expect.poll(() => running([hosts.ship!], 'nav'), POLL).toEqual(versions),
    /** Runs a command with --export while the device is offline, and imports the bundle there. */
    async byBundle(args: string[], outcome = 'done'): Promise<void> {
      await kill(hosts.ship!)
      if (hosts.shore!.process.signalCode !== null) await only('shore')
      await accepted('image', 'gc', '--all')
      await expect.poll(async () => (await hosts.shore!.ctl('rollout', 'history', '--group', 'web')).code, POLL).toBe(0)
      await accepted(...args, '--export', bundle)
      const ship = await only('ship')
      expect((await ship.ctl('image', 'import', bundle)).stdout).toContain('was started')
      expect((await ship.ctl('rollout', 'status', '--watch')).stdout).toContain(outcome)
    },
  }
}

test.for([
  ['local', LOCAL],
  ['group', {}],
] as const)('with %s coordination, a bundle carries a rollback, a restart and an undeploy', async ([, options]) => {
  const { hosts, byBundle, runs } = await fleet(options)
  await byBundle(['rollback', 'nav'])
  await runs('v1')
  const before = startsOf(hosts.ship!, 'nav').length
  await byBundle(['restart', 'nav'])
  expect(startsOf(hosts.ship!, 'nav').slice(before)).toMatchObject([{ version: 'v1' }])
  await byBundle(['undeploy', 'nav'])
  await runs()
})

test.for(['rollback nav', 'rollback nav --to v2', 'rollout undo --group web'])(
  '"%s" takes back a release that the device got in a bundle',
  async command => {
    const { box, byBundle, runs } = await fleet()
    await byBundle(deployOf(box, 'nav', 'v3', LOCAL))
    await runs('v3')
    await byBundle(command.split(' '))
    await runs('v2')
  },
)

test('an offline device keeps the release for a rollback after a failed one, despite gc --all', async () => {
  const { box, hosts, byBundle } = await fleet()
  const broken = { check: 'false', rollout: { ...LOCAL.rollout, ...IMPATIENT } }
  await byBundle(deployOf(box, 'nav', 'v3', broken), 'rolled-back')
  await hosts.ship!.json('image', 'gc', '--all')
  expect((await hosts.ship!.ctl('image', 'list')).stdout).toMatch(/nav:v1 .*previous/)
})

test('a device that was offline gets a restart, a rollback and an undeploy when it reconnects', async () => {
  const { hosts, accepted, runs } = await fleet()
  const whileOffline = async (...command: string[]): Promise<void> => {
    await kill(hosts.ship!)
    await accepted(...command)
    expect((await hosts.shore!.json('rollout', 'status', '--group', 'web')).strategy).toBe('at-once')
    hosts.ship = await hosts.ship!.restart()
    const phase = async () =>
      (await hosts.shore!.json<RolloutHistory>('rollout', 'history', '--group', 'web')).generations[0]!.phase
    await expect.poll(phase, { ...POLL, interval: 1_000 }).toBe('done')
  }
  expect(await hosts.shore!.ctl('scale', 'nav', '1')).toMatchObject({
    code: 5,
    stderr: expect.stringContaining('rollout.select'),
  })
  await whileOffline('restart', 'nav')
  expect(startsOf(hosts.ship!, 'nav').map(({ version }) => version)).toEqual(['v1', 'v2', 'v2'])
  await whileOffline('rollback', 'nav')
  await runs('v1')
  await whileOffline('rollout', 'undo', '--group', 'web', '--to', '2')
  await runs('v2')
  await whileOffline('undeploy', 'nav')
  await runs()
})
