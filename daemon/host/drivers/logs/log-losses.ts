// PATH.lost counts the lines that a log does not have. It has a fixed size, so it can be overwritten on a full disk.
import { constants } from 'node:fs'
import { readFile, writeFile } from 'node:fs/promises'

const COUNTER_BYTES = 6

export interface Losses {
  /** The lines of all files that rotation has deleted. */
  readonly rotated: number
  /** The lines that could not be written since the last one that could. */
  readonly unwritten: number
}

export async function readLosses(path: string): Promise<Losses> {
  const bytes = await readFile(`${path}.lost`).catch(() => undefined)
  if (bytes?.length !== 2 * COUNTER_BYTES) return { rotated: 0, unwritten: 0 }
  return { rotated: bytes.readUIntBE(0, COUNTER_BYTES), unwritten: bytes.readUIntBE(COUNTER_BYTES, COUNTER_BYTES) }
}

/** Never rejects: a count that cannot be saved must not cost more lines. */
export async function saveLosses(path: string, { rotated, unwritten }: Losses): Promise<void> {
  const bytes = Buffer.alloc(2 * COUNTER_BYTES)
  bytes.writeUIntBE(rotated, 0, COUNTER_BYTES)
  bytes.writeUIntBE(unwritten, COUNTER_BYTES, COUNTER_BYTES)
  const flag = constants.O_WRONLY | constants.O_CREAT
  await writeFile(`${path}.lost`, bytes, { flag, mode: 0o600 }).catch(() => undefined)
}
