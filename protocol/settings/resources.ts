import * as z from 'zod'
import { parseSize, sizeAmbiguity } from '../input/size.ts'

/** The smallest allowed memory limit, as in Docker. A smaller number is most likely missing its unit. */
const MIN_MEMORY_BYTES = 6 * 1024 * 1024

const memory = z.string().transform((text, context) => {
  const bytes = parseSize(text)
  if (bytes !== undefined && bytes >= MIN_MEMORY_BYTES) return bytes
  context.addIssue({ code: 'custom', message: sizeAmbiguity(text) ?? 'expected a size of at least 6M, such as 512M' })
  return z.NEVER
})

/** Limits for a program and all of its child processes. */
export const resourcesSchema = z.strictObject({
  /** The memory limit, in bytes after parsing. */
  memory: memory.optional(),
  /** The CPU limit, in cores. */
  cpus: z.number().min(0.01).max(4096).optional(),
})
export type Resources = z.infer<typeof resourcesSchema>
