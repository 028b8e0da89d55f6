import * as z from 'zod'
import { parseSize, sizeAmbiguity } from '../input/size.ts'

/** The smallest allowed memory limit, as in Docker. A smaller number is most likely missing its unit. */
const MIN_MEMORY_BYTES = 6 * 1024 * 1024

/** Parses a size such as `512M` into bytes. */
export const sizeOf = (leastBytes: number, expected: string) =>
  z.string().transform((text, context) => {
    const bytes = parseSize(text)
    if (bytes !== undefined && bytes >= leastBytes) return bytes
    context.addIssue({ code: 'custom', message: sizeAmbiguity(text) ?? expected })
    return z.NEVER
  })

const memory = sizeOf(MIN_MEMORY_BYTES, 'expected a size of at least 6M, such as 512M')

/** Limits for a program and all of its child processes. */
export const resourcesSchema = z.strictObject({
  /** The memory limit, in bytes after parsing. */
  memory: memory.optional(),
  /** The CPU limit, in cores. */
  cpus: z.number().min(0.01).max(4096).optional(),
})
export type Resources = z.infer<typeof resourcesSchema>

/** The limits that only a container has. -1 means no limit. */
export const containerLimitFields = {
  pids: z.number().int().min(-1).optional(),
  memoryReservation: memory.optional(),
  memorySwap: z
    .union([z.number().int().min(-1).max(-1), memory], { error: 'expected a size such as 1G, or -1 for no limit' })
    .optional(),
  cpuShares: z.number().int().min(2).max(262_144).optional(),
  cpuset: z
    .string()
    .max(256)
    .regex(/^\d+(-\d+)?(,\d+(-\d+)?)*$/, 'expected cores such as 0-2,4')
    .optional(),
}

export const containerResourcesSchema = resourcesSchema.extend(containerLimitFields)
