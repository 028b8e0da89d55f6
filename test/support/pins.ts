import { existsSync, readFileSync } from 'node:fs'
import { basename, dirname } from 'node:path'
import { VolumePins } from '../../daemon/host/drivers/container/volume-pins.ts'

const MOUNTS = '/proc/self/mountinfo'

/** The mount points of the pinned volumes that lie in a temporary directory. */
export const pinsOf = (directory: string): string[] =>
  (existsSync(MOUNTS) ? readFileSync(MOUNTS, 'utf8').split('\n') : []).flatMap(line => {
    const [, , , source = '', point = ''] = line.split(' ')
    return source.includes(`/${basename(directory)}/`) && point.startsWith('/run/fleetd-volumes/') ? [point] : []
  })

/** Unmounts what a killed daemon has left. */
export async function unpinAll(directory: string): Promise<void> {
  for (const pin of pinsOf(directory)) await new VolumePins(basename(dirname(pin))).release()
}
