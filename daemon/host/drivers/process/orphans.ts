import { existsSync } from 'node:fs'
import { readdir } from 'node:fs/promises'
import { join } from 'node:path'
import type { Logger } from 'pino'
import type { Random } from '../../../../protocol/index.ts'
import { PLAIN_FILES, type SparedFiles } from '../../../base/state/index.ts'
import { COLOURS, colouredName } from './colours.ts'
import { createProgram } from './program.ts'
import { PROGRAM_FILE } from './program-record.ts'

/** The time between the stop signal and SIGKILL for an orphaned program. */
const GRACE_MS = 10_000

/**
 * Stops the programs of layers that were removed, renamed or given another driver. They would otherwise run
 * unsupervised beside their replacements. `root` holds the layer directories; `kept` names the layers that fleetd still
 * supervises.
 */
export async function stopOrphanedPrograms(
  root: string,
  kept: ReadonlySet<string>,
  init: { readonly random: Random; readonly log: Logger; readonly files?: SparedFiles },
): Promise<void> {
  for (const name of await readdir(root).catch(() => []))
    for (const colour of COLOURS) {
      const directory = join(root, name)
      const record = join(directory, colouredName(colour, PROGRAM_FILE))
      if (kept.has(name) || !existsSync(record)) continue
      const log = init.log.child({ layer: name })
      log.warn(`layer ${name} is no longer configured as a supervised program; stopping its remaining processes`)
      const now = (): number => performance.now()
      const program = createProgram({ ...init, directory, colour, log, now, onChange: () => undefined })
      await program.endLeftover(GRACE_MS)
      await program.release()
      await (init.files ?? PLAIN_FILES).remove(record)
    }
}
