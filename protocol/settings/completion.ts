// Settings for programs that are meant to end.
import * as z from 'zod'
import { derivedFields } from './derived.ts'
import { duration } from './durations.ts'

const ONE_SHOT_TIMEOUT_MS = 60 * 60_000

const restartPolicy = z.enum(['always', 'on-failure', 'auto', 'never'])
export type RestartPolicy = z.infer<typeof restartPolicy>

export const completionFields = {
  restart: restartPolicy.optional(),
  oneShot: z
    .union([z.boolean(), z.strictObject({ timeout: duration.default(ONE_SHOT_TIMEOUT_MS) })], {
      error: 'expected true, or a section with a timeout',
    })
    .transform(given => (given === true ? { timeout: ONE_SHOT_TIMEOUT_MS } : given || undefined))
    .optional(),
  ...derivedFields,
}

/** Whether a deploy runs a command before any host changes. `run` may be parsed, or as a release has it. */
export const hasPreDeploy = (run: { readonly preDeploy?: unknown; readonly oneShot?: unknown }): boolean =>
  run.preDeploy !== undefined || Boolean(run.oneShot)
