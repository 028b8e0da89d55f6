// Markers that a run's processes inherit, which identify them even after they detach. Several are used, because any one
// can be lost: nginx and Redis overwrite their environment and redirect their output, and Python's subprocess module
// closes descriptors.
import { closeSync, openSync, rmSync } from 'node:fs'
import { readlink, realpath } from 'node:fs/promises'
import { join } from 'node:path'
import { O_PATH } from '../../../../rollout/index.ts'
import { LOG_FILE } from '../logs/log-view.ts'
import { INHERITED_FLAG, PIPE_FILE } from '../logs/program-log.ts'
import { type Colour, colouredName, colourOfRun } from './colours.ts'
import { hasVariable, leadsTo, procFile } from './process-table.ts'

/** The environment variable that identifies one run of a program. */
export const RUN_VARIABLE = 'FLEET_RUN'
/** The descriptor number of the marker file, well above the numbers that shell scripts and socket activation use. */
const MARKER_FD = 47

const markerName = (run: string): string => `fleet-run-${run}`

/**
 * Calls `spawn` with a new run's descriptors: the log, any file for its exit status, and an empty, unlinked marker file
 * named after the run.
 */
export function withDescriptors<T>(
  run: {
    readonly name: string
    readonly directory: string
    readonly log: number
    readonly status?: number | undefined
  },
  spawn: (stdio: ('ignore' | number)[]) => T,
): T {
  const marker = openMarker(join(run.directory, markerName(run.name)))
  const stdio: ('ignore' | number)[] = ['ignore', run.log, run.log, ...(run.status === undefined ? [] : [run.status])]
  try {
    return spawn(marker === undefined ? stdio : [...stdio, ...Array(MARKER_FD - stdio.length).fill('ignore'), marker])
  } finally {
    closeSync(run.log)
    if (marker !== undefined) closeSync(marker)
  }
}

function openMarker(path: string): number | undefined {
  try {
    closeSync(openSync(path, 'wx', 0o600))
    const marker = openSync(path, 'r')
    rmSync(path)
    return marker
  } catch {
    // Continue without the marker, so that a full disk does not prevent the program from starting.
    return undefined
  }
}

const targetOf = (pid: number, fd: number): Promise<string> => readlink(`/proc/${pid}/fd/${fd}`).catch(() => '')

/** Whether a process inherited the marker descriptor, FLEET_RUN value or output file of this run of the program. */
export async function isMarked(
  pid: number,
  run: { readonly name: string; readonly directory: string },
): Promise<boolean> {
  if ((await targetOf(pid, MARKER_FD)).includes(markerName(run.name))) return true
  return (
    (await hasVariable(pid, RUN_VARIABLE, run.name)) || hasInheritedOutput(pid, run.directory, colourOfRun(run.name))
  )
}

/** Returns the run and the layer that a process's marker descriptor or environment names. Any process can fake both. */
export async function markedRunOf(pid: number): Promise<{ name: string; layer: string } | undefined> {
  const marker = new RegExp(`([^/]+)/${markerName('(\\S+)')}`).exec(await targetOf(pid, MARKER_FD))
  if (marker !== null) return { layer: marker[1]!, name: marker[2]! }
  const environment = `\0${await procFile(pid, 'environ')}`
  const [name, layer] = [RUN_VARIABLE, 'FLEET_LAYER'].map(key => environment.split(`\0${key}=`)[1]?.split('\0')[0])
  return name === undefined || layer === undefined ? undefined : { name, layer }
}

/** Whether a process inherited its stdout or stderr from an instance of the layer in `directory`. */
export async function hasInheritedOutput(pid: number, directory: string, colour: Colour): Promise<boolean> {
  const real = await realpath(directory).catch(() => directory)
  for (const fd of [1, 2]) {
    const target = await targetOf(pid, fd)
    if (![PIPE_FILE, LOG_FILE].some(name => target === join(real, colouredName(colour, name)))) continue
    if (!(await leadsTo(pid, `fd/${fd}`, target))) continue
    // Ignore O_PATH descriptors, which any process can open without permission to the file.
    const flags = /^flags:\s*(\d+)/m.exec(await procFile(pid, `fdinfo/${fd}`))?.[1] ?? '0'
    if ((Number.parseInt(flags, 8) & (INHERITED_FLAG | O_PATH)) === INHERITED_FLAG) return true
  }
  return false
}
