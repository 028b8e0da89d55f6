import type * as z from 'zod'
import { FleetError } from '../../../protocol/index.ts'
import type { SparedFiles } from './spares.ts'

/**
 * Reads and validates a JSON file. Returns undefined if the file is missing, or was damaged and has been set aside.
 * Throws `corrupt` if a damaged file cannot be set aside; the error message includes `advice`, which tells the operator
 * what to do before deleting the file.
 */
export async function readRecord<T>(
  files: SparedFiles,
  path: string,
  schema: z.ZodType<T>,
  advice = 'check which image the host runs',
): Promise<T | undefined> {
  const text = (await files.read(path))?.toString()
  if (text === undefined) return undefined
  try {
    return schema.parse(JSON.parse(text))
  } catch (cause) {
    if (await files.discard(path)) return undefined
    throw new FleetError('corrupt', `${path} is damaged; ${advice}, then remove the file`, { cause })
  }
}
