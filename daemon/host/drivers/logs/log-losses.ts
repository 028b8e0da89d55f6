// The file PATH.lost counts the lines dropped from the log at PATH. The counter file has a fixed size, so that it can
// be rewritten on a full disk.
import { constants } from 'node:fs'
import { readFile, writeFile } from 'node:fs/promises'

const COUNTER_BYTES = 6

export interface Losses {
  /** The total number of lines that rotation has deleted. */
  readonly rotated: number
  /** The number of lines that failed to be written since the last successful write. */
  readonly unwritten: number
}

export async function readLosses(path: string): Promise<Losses> {
  const bytes = await readFile(`${path}.lost`).catch(() => undefined)
  if (bytes?.length !== 2 * COUNTER_BYTES) return { rotated: 0, unwritten: 0 }
  return { rotated: bytes.readUIntBE(0, COUNTER_BYTES), unwritten: bytes.readUIntBE(COUNTER_BYTES, COUNTER_BYTES) }
}

/** Saves the counts of lost lines. Errors are ignored, so that they cannot interrupt logging. */
export async function saveLosses(path: string, { rotated, unwritten }: Losses): Promise<void> {
  const bytes = Buffer.alloc(2 * COUNTER_BYTES)
  bytes.writeUIntBE(rotated, 0, COUNTER_BYTES)
  bytes.writeUIntBE(unwritten, COUNTER_BYTES, COUNTER_BYTES)
  const flag = constants.O_WRONLY | constants.O_CREAT
  await writeFile(`${path}.lost`, bytes, { flag, mode: 0o600 }).catch(() => undefined)
}
