import * as z from 'zod'
import { LIMITS } from '../limits.ts'
import { PRE_DEPLOY } from '../rollouts/jobs.ts'
import { isTimeZone, scheduleProblem } from '../time/schedule.ts'
import { duration } from './durations.ts'
import { command } from './text.ts'

const PRE_DEPLOY_TIMEOUT_MS = 10 * 60_000
const JOB_TIMEOUT_MS = 60 * 60_000

/** A job's name. Its characters are restricted because it is also used in file and container names. */
export const jobName = z
  .string()
  .regex(/^[A-Za-z0-9][A-Za-z0-9_-]{0,47}$/, 'expected a name of at most 48 letters, digits, "-" and "_"')

const schedule = z
  .string()
  .trim()
  .max(128)
  .superRefine((text, context) => {
    const message = scheduleProblem(text)
    if (message !== undefined) context.addIssue({ code: 'custom', message })
  })

const jobSchema = z.strictObject({
  command,
  schedule,
  timezone: z.string().max(64).refine(isTimeZone, 'expected an IANA time zone such as Europe/Berlin').default('UTC'),
  timeout: duration.default(JOB_TIMEOUT_MS),
})

/**
 * The job settings. In a deploy file they are top-level keys. In a manifest they are stored under `run`, where unknown
 * keys are rejected, so a fleetd without job support refuses the release.
 */
export const jobFields = {
  preDeploy: z
    .preprocess(
      given => (typeof given === 'string' || Array.isArray(given) ? { command: given } : given),
      z.strictObject({ command, timeout: duration.default(PRE_DEPLOY_TIMEOUT_MS) }),
    )
    .optional(),
  jobs: z
    .record(jobName, jobSchema)
    .refine(jobs => Object.keys(jobs).length <= LIMITS.jobs, `expected at most ${LIMITS.jobs} jobs`)
    .refine(
      jobs => !Object.hasOwn(jobs, PRE_DEPLOY),
      `${PRE_DEPLOY} cannot be the name of a job; move it to the top level of the file`,
    )
    .optional(),
}
