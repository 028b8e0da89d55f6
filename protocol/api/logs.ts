import * as z from 'zod'
import { jobName } from '../settings/jobs.ts'
import { counter, label, nodeId, time } from '../statements/fields.ts'
import { list, nodeRef } from './fields.ts'
import type { Route } from './route.ts'

/** The maximum number of characters in one log line. A longer line is split into several. */
export const MAX_LOG_LINE = 16 * 1024

const wholeNumber = (what: string) =>
  z
    .string()
    .regex(/^\d{1,15}$/, `expected ${what}`)
    .transform(Number)

const logLineSchema = z.object({
  node: nodeId,
  name: z.string(),
  /** The name of the job, if a job or the pre-deploy command wrote the line. */
  job: z.string().optional(),
  /** When the line was written, by its host's clock. */
  at: time,
  /** The line without its newline. Secrets are redacted. Control characters are kept, so escape them before display. */
  text: z.string().max(MAX_LOG_LINE),
})
export type LogLine = z.infer<typeof logLineSchema>

const logUpdateSchema = z.discriminatedUnion('type', [
  z.object({ type: z.literal('lines'), lines: list(logLineSchema) }),
  /** A notice that output is missing or that a host has reconnected. `message` is a sentence that names the host. */
  z.object({ type: z.literal('notice'), node: nodeId.nullable(), message: z.string(), lostLines: counter.optional() }),
])
export type LogUpdate = z.infer<typeof logUpdateSchema>

/** How many hosts have the app, and how many of them gave their output. */
const logTotalsSchema = z.object({ hosts: counter, answered: counter })
export type LogTotals = z.infer<typeof logTotalsSchema>

export const LOG_ROUTES = {
  'GET /v1/logs/:group/:app': {
    summary: "Stream an app's output from every host of a group, merged by time",
    params: z.strictObject({ group: label, app: label }),
    query: z.strictObject({
      node: nodeRef.optional(),
      /** Only the output of this job, or of `preDeploy`. */
      job: jobName.optional(),
      /** Keeps the stream open for new lines. The stream then sends no final `result` event. */
      follow: z.enum(['true', 'false']).optional(),
      since: wholeNumber('milliseconds since 1970').optional(),
      /** How many recent lines to return per host. Defaults to all retained lines. */
      tail: wholeNumber('a number of lines').optional(),
    }),
    events: logUpdateSchema,
    lossless: true,
    result: logTotalsSchema,
  },
} as const satisfies Record<string, Route>
