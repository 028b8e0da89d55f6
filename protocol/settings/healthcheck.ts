import * as z from 'zod'

/** `Healthcheck` in a container image's configuration. Times are nanoseconds, and 0 means the default. */
export const healthcheckSchema = z.object({
  Test: z.array(z.string()).nullish(),
  Interval: z.number().nullish(),
  Timeout: z.number().nullish(),
  StartPeriod: z.number().nullish(),
  StartInterval: z.number().nullish(),
  Retries: z.number().nullish(),
})
export type Healthcheck = z.infer<typeof healthcheckSchema>

/**
 * Returns a HEALTHCHECK's command: the arguments after `CMD`, or the shell line after `CMD-SHELL`. As in Docker, any
 * other `Test` value means that there is no check.
 */
export function healthcheckCommand(healthcheck: Healthcheck | null | undefined): string[] | string | undefined {
  const [kind, ...words] = healthcheck?.Test ?? []
  if (words.length === 0) return undefined
  return kind === 'CMD' ? words : kind === 'CMD-SHELL' ? words.join(' ') : undefined
}
