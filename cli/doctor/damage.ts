import type { DamagedFile } from '../../protocol/api/index.ts'
import { type Check, names } from './types.ts'

const shellQuoted = (text: string): string => (/^[\w/.-]+$/.test(text) ? text : `'${text.replaceAll("'", "'\\''")}'`)

/** Reports damaged or missing files in the data directory, grouped into one finding per consequence. */
export const DAMAGE: Check = {
  name: 'damage',
  inspect({ checkup: { damagedFiles = [], disk } }) {
    const byConsequence = new Map<string, DamagedFile[]>()
    for (const found of damagedFiles)
      byConsequence.set(found.consequence, [...(byConsequence.get(found.consequence) ?? []), found])
    return [...byConsequence].map(([consequence, files]) => {
      const listed = names(files.map(({ file, problem }) => `${file} (${problem})`))
      const last = new Date(Math.max(...files.map(({ at }) => at))).toISOString()
      return {
        severity: 'warning',
        what: `fleetd found ${listed} at ${last}${files.length > 1 ? '; for each,' : ':'} ${consequence}`,
        mend: 'Check the disk (dmesg, smartctl). To clear this warning, delete the damaged files that fleetd set aside.',
        run: `rm -r ${shellQuoted(`${disk.path}/damaged`)}`,
      }
    })
  },
  good: () => 'no damaged or missing file was found in the data directory',
}
