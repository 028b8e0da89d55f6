import { mkdirSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import type { MembersResult, RolloutStatusView } from '../../protocol/index.ts'
import { type CtlResult, type Daemon, type Sandbox, sandbox } from '../support/daemons.ts'
import { eventually } from '../support/wait.ts'

/**
 * A two-host test fleet: `shore` is the ledger's voter, and `ship` goes offline and applies plans locally. The images
 * are nav:v1 to nav:v3, and v3 never becomes healthy.
 */
export interface Voyage {
  readonly box: Sandbox
  shore: Daemon
  ship: Daemon
  /** Runs `rollout start --coordination local` on the shore host. */
  plan(version: string, ...flags: string[]): Promise<CtlResult>
  /** Isolates the ship, and returns a bundle with this version and a plan that the ship has not seen. */
  atSea(version: string): Promise<string>
  /** Restarts the shore host, so that the ship can reconnect. */
  inPort(): Promise<void>
  status(daemon: Daemon): Promise<RolloutStatusView>
  reaches(daemon: Daemon, phase: RolloutStatusView['phase']): Promise<RolloutStatusView>
  /** Resolves once `daemon`'s member list shows the host `ship` running this version. */
  shows(daemon: Daemon, version: string): Promise<unknown>
}

const GROUP = ['--group', 'ships']

export async function voyage(): Promise<Voyage> {
  const box = await sandbox()
  const layers = {
    app: {
      driver: 'process',
      command: ['sh', '-c', 'test ! -e sick && exec sleep 3600'],
      stopTimeout: '1s',
      checks: [{ name: 'well', exec: 'test ! -e sick', interval: '100ms', timeout: '5s', failures: 2 }],
    },
  }
  const [shore, ship] = (await box.fleet(2, index =>
    index === 0 ? { name: 'shore' } : { name: 'ship', group: 'ships', class: 'intermittent', layers },
  )) as [Daemon, Daemon]
  for (const version of ['v1', 'v2', 'v3']) {
    const dir = join(box.dir, version)
    mkdirSync(dir)
    writeFileSync(join(dir, version === 'v3' ? 'sick' : 'version'), version)
    await shore.json('image', 'build', dir, '--name', 'nav', '--version', version)
  }
  const stop = async (daemon: Daemon): Promise<void> => {
    daemon.kill('SIGKILL')
    await daemon.exited()
  }
  const at: Voyage = {
    box,
    shore,
    ship,
    plan: (version, ...flags) =>
      at.shore.ctl(
        ...['rollout', 'start', ...GROUP, '--coordination', 'local', '--layer', 'app', '--image', `nav:${version}`],
        ...['--min-healthy', '100ms', '--deadline', '5s', '--detach', ...flags],
      ),
    async atSea(version) {
      await stop(at.ship)
      const { code, stderr } = await at.plan(version)
      if (code !== 0) throw new Error(`the plan was not taken: ${stderr}`)
      const bundle = join(box.dir, `${version}.bundle`)
      await at.shore.json('image', 'export', `nav:${version}`, '--with-plan', '-o', bundle)
      await stop(at.shore)
      at.ship = await at.ship.restart()
      return bundle
    },
    async inPort() {
      at.shore = await at.shore.restart()
    },
    status: daemon => daemon.json<RolloutStatusView>('rollout', 'status', ...GROUP),
    reaches(daemon, phase) {
      let seen: RolloutStatusView | undefined
      return eventually(
        `${daemon.name} to say that the rollout is ${phase}`,
        async () => {
          seen = await at.status(daemon)
          return seen.phase === phase && seen
        },
        { seconds: 90, everyMs: 200, seen: () => seen },
      )
    },
    shows: (daemon, version) =>
      eventually(
        `${daemon.name} to say that the ship runs ${version}`,
        async () => {
          const { members } = await daemon.json<MembersResult>('members')
          return members.find(({ name }) => name === 'ship')?.layers[0]?.version === version
        },
        { seconds: 90, everyMs: 200 },
      ),
  }
  return at
}
