import { existsSync, readFileSync } from 'node:fs'
import { basename, dirname } from 'node:path'
import { VolumePins } from '../../daemon/host/drivers/container/volume-pins.ts'

const MOUNTS = '/proc/self/mountinfo'

/** Returns the mount points under /run/fleetd-volumes of the volumes that are stored in `directory`. */
export const pinsOf = (directory: string): string[] =>
  (existsSync(MOUNTS) ? readFileSync(MOUNTS, 'utf8').split('\n') : []).flatMap(line => {
    const [, , , source = '', point = ''] = line.split(' ')
    return source.includes(`/${basename(directory)}/`) && point.startsWith('/run/fleetd-volumes/') ? [point] : []
  })

/** Unmounts the volumes in `directory` that a killed daemon left mounted. */
export async function unpinAll(directory: string): Promise<void> {
  for (const pin of pinsOf(directory)) await new VolumePins(basename(dirname(pin))).release()
}
