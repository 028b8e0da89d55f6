import { afterAll, beforeAll, describe, expect, test, vi } from 'vitest'
import type { RolloutHistory } from '../../protocol/index.ts'
import { deployOf, POLL, startsOf } from '../process/apps/support.ts'
import { expectExit, untilAlive } from '../process/deploy/fleet.ts'
import { PretendMachine } from '../process/machines/pretend.ts'
import { type Daemon, FLEETD, type Sandbox, sandbox } from '../support/daemons.ts'
import { getJson, membersAt } from '../support/http.ts'
import { lacks, MOUNTS } from '../support/needs.ts'
import { type Fault, writeSystem } from '../support/pretend-disk.ts'
import { BUILD_TIMEOUT_MS, buildRelease, V0_3 } from './old-build.ts'
import { type Operator, operator } from './support.ts'

// A machine gets a new fleetd with a new system, and the daemons of both systems use one data directory. Systems whose
// names begin with "new" have the current fleetd, and the others have 0.3. The tests run in order.

vi.setConfig({ hookTimeout: 400_000 })

describe.skipIf(lacks(...MOUNTS))('a machine that fleetd 0.3 has updated', () => {
  let box: Sandbox
  let ops: Daemon
  let ctl: Operator
  let machine: PretendMachine

  async function rollOut(name: string, fault?: Fault) {
    const directory = writeSystem(`${box.dir}/systems/${name}`, { name, fault })
    await ctl.json('image', 'build', directory, '--name', 'os', '--version', name)
    const pace = ['--min-healthy', '300ms', '--deadline', fault === undefined ? '90s' : '8s']
    return ctl.run('rollout', 'start', '--group', 'web', '--layer', 'os', '--image', `os:${name}`, ...pace)
  }

  /** Waits until the machine reports that it runs this system, and the app that 0.3 deployed. */
  const expectRuns = (system: string): Promise<void> =>
    expect
      .poll(async () => (await membersAt(ops)).find(({ name }) => name === machine.name), POLL)
      .toMatchObject({
        status: 'alive',
        health: 'passing',
        layers: [`os:${system}`, 'shop:v1'].map(version => ({ version, state: 'running' })),
      })

  beforeAll(() => buildRelease(V0_3), BUILD_TIMEOUT_MS)
  beforeAll(async () => {
    box = await sandbox()
    ops = await box.start({ name: 'ops', group: 'ops', init: true, program: V0_3.fleetd })
    ctl = operator(V0_3.fleetctl, box, ops)
    const start: Sandbox['start'] = options =>
      box.start({ ...options, program: machine.boots.at(-1)!.startsWith('new') ? FLEETD : V0_3.fleetd })
    machine = new PretendMachine({ ...box, start }, 'm0', 'systemd-boot')
    await machine.start((await ctl.json<{ token: string }>('invite')).token, () => undefined)
    await untilAlive(ops, 2)
    expectExit(await ctl.run(...deployOf(box, 'shop', 'v1')), 0)
    expectExit(await rollOut('old'), 0)
  })
  afterAll(async () => {
    try {
      await machine?.stop()
    } finally {
      await box?.close()
    }
  })

  test('returns to 0.3 if a system with the current fleetd fails its trial', async () => {
    expectExit(await rollOut('new-broken', 'unhealthy'), 3)
    await expectRuns('old')
    expect(machine.boots).toEqual(['installed', 'old', 'new-broken', 'old'])
  })

  test('commits a trial that 0.3 began, and keeps its history and the data of its app', async () => {
    expectExit(await rollOut('new'), 0)
    await machine.reset()
    await expectRuns('new')
    expect(machine.boots.slice(4)).toEqual(['new', 'new'])
    const { generations } = await getJson<RolloutHistory>(machine.daemon, '/v1/rollouts/web/history')
    expect(generations.map(({ image, phase }) => `${image.version} ${phase}`)).toEqual([
      ...['os:new done', 'os:new-broken rolled-back', 'os:old done', 'shop:v1 done'],
    ])
    // The app has noted every boot in one file.
    await expect.poll(() => startsOf(machine.daemon, 'shop'), POLL).toHaveLength(machine.boots.length)
  })
})
