// Turns run settings into the engine's command line. To prevent flag injection, a setting only ever becomes the value
// in `--flag=value`, or an argument after the image's name.
import type { RunSettings } from '../../../../protocol/index.ts'
import { resolverFlags } from '../../resolver/index.ts'
import type { ProgramInstance } from '../runtime.ts'
import type { LoadedImage } from './container.ts'
import { healthcheckFlags } from './healthcheck.ts'
import { limitFlags } from './limits.ts'

/**
 * The flags for every container. The engine's logging is off, because fleetd keeps the output. MKNOD is dropped because
 * a device node that a container created in FLEET_DATA would also be usable on the host.
 */
const FIXED_FLAGS = ['--pull=never', '--log-driver=none', '--cap-drop=MKNOD']

export function settingFlags({ engine, layout }: LoadedImage, { run }: ProgramInstance): string[] {
  const stopSignal = run.stopSignal ?? layout.stopSignal
  return [
    ...FIXED_FLAGS,
    ...healthcheckFlags(engine, layout),
    // Omit --rm if there is a memory limit, so that the exited container can be inspected for an OOM kill.
    ...(run.resources?.memory === undefined ? ['--rm'] : []),
    // Podman would copy the daemon's proxy settings, passwords included, into the container.
    ...(engine.name === 'podman' ? ['--http-proxy=false'] : []),
    ...(engine.slice === undefined ? [] : [`--cgroup-parent=${engine.slice}`]),
    `--stop-timeout=${Math.ceil(run.stopTimeout / 1000)}`,
    ...(stopSignal === '' ? [] : [`--stop-signal=${stopSignal}`]),
    ...limitFlags(engine, run.resources),
    ...(run.user === undefined ? [] : [`--user=${run.user}`]),
    ...resolverFlags(),
  ]
}

/**
 * Builds the image and command arguments. A list replaces the image's CMD, as in Compose. A string is run by the shell
 * instead of ENTRYPOINT and CMD.
 */
export const programArguments = ({ name }: LoadedImage, { command = [] }: RunSettings): string[] =>
  typeof command === 'string' ? ['--entrypoint=/bin/sh', name, '-c', command] : [name, ...command]
