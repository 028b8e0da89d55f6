import * as z from 'zod'
import { bootId, isAlive, PLAIN_FILES, type ProcessIdentity, type SparedFiles } from '../../../base/state/index.ts'
import { findByEnvironment } from './process-group.ts'
import { RUN_VARIABLE } from './run-markers.ts'
import { type StopMethod, stopMethodSchema } from './stop-order.ts'

export { RUN_VARIABLE }

export const PROGRAM_FILE = 'program.json'

export type Variables = Readonly<Record<string, string>>

const schema = z.object({
  /** The kernel's boot id, recorded because a pid and start time identify a process only within one boot. */
  boot: z.string(),
  run: z.string(),
  /** The program's working directory. */
  cwd: z.string(),
  /** The program's process. Null while the program is being started and its pid is not yet known. */
  process: z.object({ pid: z.number().int().positive(), startTime: z.string() }).nullable(),
  /** The host variables that the program uses, with the values it was started with. Absent in fleetd 0.2's records. */
  variables: z.record(z.string(), z.string()).optional(),
  /** How to stop the program if the layer's settings are no longer known. fleetd 0.2 does not record this. */
  stopMethod: stopMethodSchema.optional().catch(undefined),
  /** Where the program's output begins in the log. Absent in the records of fleetd 0.3 and earlier. */
  outputFrom: z.number().optional(),
})
type Entry = z.infer<typeof schema>

/** The settings that a run was started with. */
export interface RunDetails {
  readonly variables?: Variables | undefined
  readonly stopMethod?: StopMethod | undefined
  readonly outputFrom?: number | undefined
}

/** Records the program's process on disk, so that a restarted daemon adopts exactly that process. */
export interface ProgramRecord {
  /** Call before spawning the program. */
  begin(run: string, cwd: string, details?: RunDetails): Promise<void>
  /** Call once the program has a pid. */
  complete(run: string, cwd: string, process: ProcessIdentity, details?: RunDetails): Promise<void>
  clear(): Promise<void>
  /** The program that an earlier daemon started and that still runs. */
  find(): Promise<
    (RunDetails & { readonly process: ProcessIdentity; readonly cwd: string; readonly run: string }) | undefined
  >
  /** The name of the recorded run, even if it was started before the last reboot. */
  name(): Promise<string | undefined>
  /** The last run that was started since the host booted, whether or not its first process still runs. */
  last(): Promise<(RunDetails & { readonly process: ProcessIdentity | null; readonly run: string }) | undefined>
}

export function createProgramRecord(path: string, files: SparedFiles = PLAIN_FILES): ProgramRecord {
  const write = async (entry: Omit<Entry, 'boot'>): Promise<void> =>
    files.write(path, `${JSON.stringify({ boot: await bootId(), ...entry })}\n`)

  const last = async (): Promise<Entry | undefined> => {
    const entry = await read(path, files)
    return entry?.boot === (await bootId()) ? entry : undefined
  }

  return {
    last,
    name: async () => (await read(path, files))?.run,
    begin: (run, cwd, details) => write({ run, cwd, process: null, ...details }),
    complete: (run, cwd, process, details) => write({ run, cwd, process, ...details }),
    clear: () => files.remove(path),
    async find() {
      const entry = await last()
      if (entry === undefined) return undefined
      const { cwd, run, variables, stopMethod, outputFrom } = entry
      const process = entry.process ?? (await findByEnvironment(RUN_VARIABLE, run))
      return process !== undefined && (await isAlive(process))
        ? { process, cwd, run, variables, stopMethod, outputFrom }
        : undefined
    },
  }
}

/** Reads the record. Returns undefined if it is missing or damaged. */
async function read(path: string, files: SparedFiles): Promise<Entry | undefined> {
  try {
    return schema.parse(JSON.parse(String(await files.read(path))))
  } catch {
    return undefined
  }
}
