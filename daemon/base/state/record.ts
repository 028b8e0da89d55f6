import type * as z from 'zod'
import { FleetError } from '../../../protocol/index.ts'
import type { SparedFiles } from './spares.ts'

/**
 * Reads a JSON file. Undefined if it is missing, or damaged and set aside. Throws `corrupt` if it is damaged and `files`
 * cannot report that; `advice` says what to do before removing it.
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
