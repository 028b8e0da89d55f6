import type { Logger } from 'pino'
import * as z from 'zod'
import { decode, encode, LIMITS } from '../../../protocol/index.ts'
import { createSerialQueue } from '../../base/serial-queue.ts'
import { bootId, type DataDir } from '../../base/state/index.ts'

const FILE = 'boot'
/** If any of these files is lost, the daemon cannot tell whether the drain hooks have run. */
const OUT_OF_SERVICE_FILES = ['state/boot', 'state/reboot', 'state/intent/']

/** `drained`: the drain hooks may have run. `halted`: the programs were stopped too. */
const stageSchema = z.enum(['serving', 'drained', 'halted'])
export type BootStage = z.infer<typeof stageSchema>
const recordSchema = z.object({ boot: z.string(), stage: stageSchema })

/** The progress of the host's shutdown, stored on disk for the next daemon process. */
export interface BootRecord {
  /**
   * Whether all programs must start anew, because the host has booted or they were halted since the daemon last ran.
   */
  readonly hasBooted: boolean
  /** The last daemon drained the host for a shutdown. */
  readonly wasDrained: boolean
  /** Stores the shutdown stage. Never rejects, because a full disk must not prevent a shutdown. */
  save(stage: BootStage): Promise<void>
}

export async function openBootRecord(
  store: Pick<DataDir, 'readFile' | 'writeDurably'> & Partial<Pick<DataDir, 'damage'>>,
  log: Logger,
): Promise<BootRecord> {
  const boot = await bootId()
  const bytes = await store.readFile(FILE)
  const isLost = OUT_OF_SERVICE_FILES.some(file => store.damage?.hasLost(file))
  const before = isLost ? { boot, stage: 'halted' } : bytes && parse(bytes, boot)
  const enqueue = createSerialQueue()
  const save = (stage: BootStage): Promise<void> =>
    enqueue(() => store.writeDurably(FILE, encode({ boot, stage }))).catch(error =>
      log.error({ err: error, stage }, "failed to store the host's shutdown state"),
    )
  const wasDrained = before !== undefined && before.stage !== 'serving'
  if (before?.boot !== boot) await save(wasDrained ? 'halted' : 'serving')
  return { hasBooted: before !== undefined && (before.boot !== boot || before.stage === 'halted'), wasDrained, save }
}

/**
 * Parses the stored shutdown stage. A damaged file counts as `halted`, so that the undrain hooks run. Running them
 * needlessly is harmless, but skipping them leaves the host out of service.
 */
function parse(bytes: Uint8Array, boot: string): z.infer<typeof recordSchema> {
  try {
    return recordSchema.parse(decode(bytes, LIMITS.record))
  } catch {
    return { boot, stage: 'halted' }
  }
}
