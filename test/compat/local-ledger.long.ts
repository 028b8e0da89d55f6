import { join } from 'node:path'
import { beforeAll, test } from 'vitest'
import type { Imported, RolloutHistory } from '../../protocol/index.ts'
import { untilAlive, writeFiles } from '../process/deploy/fleet.ts'
import { type Daemon, FLEETD, sandbox } from '../support/daemons.ts'
import { getJson } from '../support/http.ts'
import { BUILD_TIMEOUT_MS, buildRelease, RELEASES } from './old-build.ts'

beforeAll(async () => void (await Promise.all(RELEASES.map(buildRelease))), BUILD_TIMEOUT_MS)

const LAYER = { driver: 'process', command: ['sleep', '3600'], stopTimeout: '1s' }
const PLANS = ['nav', 'nav', 'radio', 'nav', 'radio']
const kill = (daemon: Daemon) => {
  daemon.kill('SIGKILL')
  return daemon.exited()
}

// The device spends most of the time waiting for voters that are gone, so the releases run side by side.
test.concurrent.for(RELEASES)(
  'an offline device keeps a local ledger written by fleetd $version across an upgrade and a downgrade',
  async ({ fleetd: program }, { expect, onTestFinished }) => {
    const box = await sandbox()
    onTestFinished(() => box.close())
    let [shore, ship] = await box.fleet(2, index =>
      index === 0 ? {} : { group: 'ships', class: 'intermittent', layers: { nav: LAYER, radio: LAYER }, program },
    )
    await untilAlive(shore, 2)
    await kill(ship)
    const bundleOf = (generation: number) => join(box.dir, `${generation}.bundle`)
    for (const [at, app] of PLANS.entries()) {
      const version = `v${at + 1}`
      const files = writeFiles(join(box.dir, version), { version })
      await shore.json('image', 'build', files, '--name', app, '--version', version)
      await shore.json(
        ...['rollout', 'start', '--group', 'ships', '--coordination', 'local', '--layer', app],
        ...['--image', `${app}:${version}`, '--min-healthy', '100ms', '--detach'],
      )
      await shore.json('image', 'export', `${app}:${version}`, '--with-plan', '-o', bundleOf(at + 1))
    }
    await kill(shore)

    const starts = async (generation: number) =>
      (await ship.json<Imported>('image', 'import', bundleOf(generation))).plans[0]!.started
    const history = async () =>
      (await getJson<RolloutHistory>(ship, '/v1/rollouts/ships/history')).generations.map(
        ({ generation, layer, phase }) => `${generation} ${layer} ${phase}`,
      )
    const apply = async (generation: number) => {
      expect(await starts(generation)).toBe(true)
      await expect.poll(history, { timeout: 60_000 }).toContain(`${generation} ${PLANS[generation - 1]} done`)
    }
    ship = await ship.restart()
    await apply(2)
    await apply(3)

    await kill(ship)
    ship = await ship.restart({ program: FLEETD })
    expect(await history()).toEqual(['3 radio done', '2 nav done'])
    expect(await starts(1)).toBe(false)
    await apply(5)
    await apply(4)
    expect(await history()).toEqual(['5 radio done', '4 nav done', '3 radio done', '2 nav done'])

    await kill(ship)
    ship = await ship.restart({ program })
    expect(await history()).toContain('5 radio done')
  },
)
