import { buildRelease, V0_2 } from '../test/compat/old-build.ts'
import { operator } from '../test/compat/support.ts'
import { type Daemon, FLEETCTL, FLEETD, type Sandbox } from '../test/support/daemons.ts'
import type { Figure } from './report.ts'

export interface Build {
  readonly name: string
  readonly fleetd: string
  readonly fleetctl: string
}

export const CURRENT: Build = { name: 'fleetd', fleetd: FLEETD, fleetctl: FLEETCTL }
export const RELEASED: Build = { name: V0_2.commit.slice(0, 7), fleetd: V0_2.fleetd, fleetctl: V0_2.fleetctl }
await buildRelease(V0_2)

/** Builds a single-file image with the fleetctl that matches the daemon, and returns the image's digest. */
export async function buildImage(build: Build, box: Sandbox, daemon: Daemon, file: string): Promise<string> {
  const command = ['--timeout', '300s', 'image', 'build', file, '--name', 'bench', '--version', '1', '--kind', 'file']
  return (await operator(build.fleetctl, box, daemon).json<{ digest: string }>(...command)).digest
}

/** Returns a target that is met if `value` is no higher than the released build's value in the same run. */
export const noWorseThan = (released: number, value: number): Pick<Figure, 'target' | 'held'> => ({
  target: `at most ${RELEASED.name}`,
  held: value <= released,
})
