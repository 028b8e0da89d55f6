import { InvalidArgumentError } from 'commander'
import * as z from 'zod'
import { fields, LIMITS, settings } from '../../../protocol/index.ts'
import type { Context } from '../../context.ts'
import { coordination, countOrShare, duration, strategy } from '../../input/values.ts'
import { readYaml } from '../../input/yaml-file.ts'

const time = settings.timeText.transform((text, ctx) => parsed(() => duration(text), ctx))
const count = z.union([
  z.number().int().min(1),
  z.string().transform((text, ctx) => parsed(() => countOrShare(text), ctx)),
])

export const planFileSchema = z.strictObject({
  layer: z.string().optional(),
  image: z.string().optional(),
  group: z.string().optional(),
  select: z.record(z.string(), z.string()).optional(),
  strategy: z
    .string()
    .transform((text, ctx) => parsed(() => strategy(text), ctx))
    .optional(),
  coordination: z
    .string()
    .transform((text, ctx) => parsed(() => coordination(text), ctx))
    .optional(),
  expires: time.optional(),
  maxUnavailable: count.optional(),
  canary: z.number().int().min(1).optional(),
  waves: z.array(count).min(1).optional(),
  soak: time.optional(),
  analysis: time.optional(),
  maxPerZone: z.number().int().min(1).optional(),
  orderBy: z.string().optional(),
  window: z.array(z.string()).min(1).max(LIMITS.windows).optional(),
  minHealthy: time.optional(),
  deadline: time.optional(),
  progressDeadline: time.optional(),
  maxFailed: z.number().int().min(1).optional(),
  reason: fields.reason.optional(),
  force: z.boolean().optional(),
})
export type PlanFile = z.infer<typeof planFileSchema>

/**
 * Reads a file of plan settings, whose keys are named after the flags. For an invalid setting, throws `bad-input` with
 * the file, line and expected value.
 */
export const readPlanFile = (context: Context, file: string): Promise<PlanFile> =>
  readYaml(context, file, planFileSchema, '--file ')

function parsed<T>(parse: () => T, ctx: z.RefinementCtx): T {
  try {
    return parse()
  } catch (error) {
    if (!(error instanceof InvalidArgumentError)) throw error
    ctx.addIssue({ code: 'custom', message: error.message })
    return z.NEVER
  }
}
