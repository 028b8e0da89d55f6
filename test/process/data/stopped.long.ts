import { describe, expect, test } from 'vitest'
import { PODMAN_NEEDS, run } from '../../support/containers.ts'
import { lacks } from '../../support/needs.ts'
import { eventually } from '../../support/wait.ts'
import { useEngineHost } from '../deploy/engine-host.ts'
import { expectExit } from '../deploy/fleet.ts'
import { appView, SOON } from '../placement/support.ts'
import { RARELY, snapshotsOf, succeeds, takeSnapshot } from './support.ts'

describe.skipIf(lacks('restic', ...PODMAN_NEEDS))('the data of a stopped container', () => {
  const host = useEngineHost('podman')
  const ctl = (...args: string[]) => succeeds(host.daemon(), ...args)
  const script = 'echo started >>/state/log'

  test('can be changed, copied and restored without starting it', async () => {
    expectExit(await host.deploy('notes', { script, data: RARELY }), 0)
    await ctl('stop', 'notes')
    await host.restartDaemon()
    await eventually(
      'the data to be reported',
      async () => (await appView(host.daemon(), 'notes')).data?.hosts[0] === 'n0',
    )
    const id = await takeSnapshot(host.daemon(), 'notes')
    await ctl('run', 'notes', '--', '/bin/busybox', 'sh', '-c', 'echo edited >>/state/log')
    expect(await host.state('notes', 'log')).toBe('started\nedited\n')
    await ctl('data', 'restore', 'notes', id)
    expect([await host.state('notes', 'log'), await run('podman', 'ps', '--quiet')]).toEqual(['started\n', ''])
    await ctl('start', 'notes')
    await expect.poll(() => host.state('notes', 'log'), SOON).toBe('started\nstarted\n')
  })

  test('goes back with a release that was deployed while it was stopped', async () => {
    await ctl('stop', 'notes')
    expectExit(await host.deploy('notes', { script: 'echo migrated >/state/log', data: RARELY }), 0)
    await ctl('rollback', 'notes', '--with-data')
    await expect.poll(() => host.state('notes', 'log'), SOON).toBe('started\nstarted\nstarted\n')
  })

  test('is not dumped, since that needs the program', async () => {
    const data = { ...RARELY, dump: 'cat /state/log', load: 'cat >/state/log' }
    expectExit(await host.deploy('dumped', { script, data }), 0)
    await expect.poll(() => snapshotsOf(host.daemon(), 'dumped'), SOON).toHaveLength(1)
    await ctl('stop', 'dumped')
    expect((await host.daemon().ctl('data', 'snapshot', 'dumped')).stderr).toContain('dumped is not running')
    expect(await snapshotsOf(host.daemon(), 'dumped')).toHaveLength(1)
  })
})
