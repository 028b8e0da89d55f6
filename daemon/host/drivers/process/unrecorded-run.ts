// Finds a running program whose state file could not be saved because the disk was full or read-only. A restarted
// daemon recognises the process by its FLEET_RUN variable, which starts with a hash of the layer's directory.
import { randomUUID } from 'node:crypto'
import { readlink, realpath } from 'node:fs/promises'
import { join } from 'node:path'
import { sha256 } from '../../../../protocol/index.ts'
import type { ProcessIdentity } from '../../../base/state/index.ts'
import { type Colour, colouredName, colourOfRun } from './colours.ts'
import { leadsTo, listProcesses, processInfo, procFile, userOf } from './process-table.ts'
import { hasInheritedOutput, RUN_VARIABLE } from './run-markers.ts'

const prefixOf = (directory: string): string => `${sha256(Buffer.from(directory)).slice(0, 16)}-`

export const isRunOf = (directory: string, name: string): boolean => name.startsWith(prefixOf(directory))

export const newRunName = (directory: string, colour: Colour = 'blue'): string =>
  `${prefixOf(directory)}${colouredName(colour, randomUUID())}`

/**
 * Finds a running program that has no record: the oldest session leader whose cwd is in one of the layer's slots and
 * whose environment names a run other than `recorded`. Any local user could fake such a process, so if `uid` is given,
 * the process must also run as `uid` or have inherited the program's stdout or stderr.
 */
export async function findUnrecordedRun(
  directory: string,
  colour: Colour,
  recorded: string | undefined,
  uid: number | undefined,
): Promise<{ process: ProcessIdentity; cwd: string; run: string; variables?: { FLEET_PORT: string } } | undefined> {
  const slots = `${await realpath(directory).catch(() => directory)}/slots/`
  const leaders = listProcesses()
    .flatMap(pid => processInfo(pid) ?? [])
    .filter(({ pid, session, hasEnded }) => session === pid && !hasEnded)
    .sort((a, b) => Number(a.startTime) - Number(b.startTime))
  for (const { pid, startTime } of leaders) {
    const place = await readlink(`/proc/${pid}/cwd`).catch(() => '')
    if (!place.startsWith(slots)) continue
    const names = place.slice(slots.length).split('/')
    // Compare the slots directory, because the working directory itself may have been deleted.
    if (!(await leadsTo(pid, `cwd${'/..'.repeat(names.length)}`, slots))) continue
    if (uid !== undefined && (await userOf(pid)) !== uid && !(await hasInheritedOutput(pid, directory, colour)))
      continue
    const cwd = join(directory, 'slots', names[0]!)
    const variables = (await procFile(pid, 'environ')).split('\0')
    const [run, FLEET_PORT] = [RUN_VARIABLE, 'FLEET_PORT'].map(name =>
      variables.find(each => each.startsWith(`${name}=`))?.slice(name.length + 1),
    )
    if (run === undefined || run === recorded || !isRunOf(directory, run) || colourOfRun(run) !== colour) continue
    return { process: { pid, startTime }, cwd, run, ...(FLEET_PORT && { variables: { FLEET_PORT } }) }
  }
  return undefined
}
