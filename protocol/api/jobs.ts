import * as z from 'zod'
import { counter, label, nodeId, time } from '../statements/fields.ts'
import { runResultSchema } from '../statements/run.ts'
import { list } from './fields.ts'
import type { Route } from './route.ts'

export const jobRunSchema = z.object({
  node: nodeId,
  name: z.string(),
  since: time,
  /** Null while it runs. */
  end: runResultSchema.extend({ at: time }).nullable(),
})
export type JobRunView = z.infer<typeof jobRunSchema>

const jobSchema = z.object({
  job: z.string(),
  /** Null for the pre-deploy command, and for a job that the current release no longer has. */
  schedule: z.object({ cron: z.string(), timezone: z.string(), next: time.nullable() }).nullable(),
  /** Oldest first. Each is for a scheduled time, or for a generation if the job is `preDeploy`. */
  runs: list(jobRunSchema.extend({ scheduled: time.optional(), generation: counter.optional() })),
  /** Consecutive times without a run. `to` and `count` are null for more than 100. */
  missed: list(z.object({ from: time, to: time.nullable(), count: counter.nullable() })),
})
export type JobView = z.infer<typeof jobSchema>

export const JOB_ROUTES = {
  'GET /v1/jobs/:group/:app': {
    summary: "List the last runs of an app's jobs, and the times that were missed",
    params: z.strictObject({ group: label, app: label }),
    result: z.object({ group: label, app: label, jobs: list(jobSchema) }),
  },
} as const satisfies Record<string, Route>
