import * as z from 'zod'
import { counter, label, nodeId, time } from '../statements/fields.ts'
import { runResultSchema } from '../statements/run.ts'
import { list } from './fields.ts'
import type { Route } from './route.ts'

export const jobRunSchema = z.object({
  node: nodeId,
  name: z.string(),
  since: time,
  /** The run's result and end time, or null while it is still running. */
  end: runResultSchema.extend({ at: time }).nullable(),
})
export type JobRunView = z.infer<typeof jobRunSchema>

const jobSchema = z.object({
  job: z.string(),
  /** Null for the pre-deploy command, and for a job that the current release no longer has. */
  schedule: z.object({ cron: z.string(), timezone: z.string(), next: time.nullable() }).nullable(),
  /**
   * The job's runs, oldest first. A scheduled run has its `scheduled` time. A `preDeploy` run has `generation` instead.
   * It also has `release` (`name:version`), as long as that generation is in the app's history.
   * A run that `fleetctl jobs run` started is `manual`.
   */
  runs: list(
    jobRunSchema.extend({
      scheduled: time.optional(),
      manual: z.literal(true).optional(),
      generation: counter.optional(),
      release: z.string().optional(),
    }),
  ),
  /**
   * Ranges of consecutive scheduled times at which the job did not run. `to` and `count` are null for a range of more
   * than 100 missed runs.
   */
  missed: list(z.object({ from: time, to: time.nullable(), count: counter.nullable() })),
})
export type JobView = z.infer<typeof jobSchema>

export const JOB_ROUTES = {
  'GET /v1/jobs/:group/:app': {
    summary: "List the recent runs of an app's jobs, and the scheduled runs that were missed",
    params: z.strictObject({ group: label, app: label }),
    result: z.object({ group: label, app: label, jobs: list(jobSchema) }),
  },
} as const satisfies Record<string, Route>
