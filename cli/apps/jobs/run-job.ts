import { FleetError, JOB_ORDER, type JobOrder, type Manifest, runSettingsOf } from '../../../protocol/index.ts'
import type { Context } from '../../context.ts'
import { plain } from '../../output/text.ts'
import { type OrderOptions, signAndSend, type Verb } from './order.ts'
import { jobSession } from './session.ts'

/** Runs a scheduled job now, and returns its exit code. */
export async function runJob(
  context: Context,
  app: string | undefined,
  job: string | undefined,
  options: OrderOptions,
): Promise<number> {
  const { approve, sign } = options
  if (approve === undefined ? job === undefined : app !== undefined || sign !== undefined)
    throw new FleetError('bad-input', 'expected "fleetctl jobs run APP JOB", or "fleetctl jobs run --approve FILE"')
  const verb: Verb<JobOrder> = {
    name: 'jobs run',
    kind: JOB_ORDER,
    needs: 'runsJobsOnRequest',
    worksWhileStopped: false,
    describe,
    send: (key, order) => jobSession(context, key, order),
  }
  return signAndSend(context, verb, approve ?? { app: app!, complete: order => ({ ...order, job: job! }) }, options)
}

function describe({ app, job }: JobOrder, { name, version, release }: Manifest, host: string): string {
  const jobs = Object.keys(runSettingsOf(release!).jobs ?? {})
  if (jobs.includes(job)) return `${plain(`run job ${job} of ${name}:${version}`)} on ${host}`
  const others = jobs.length === 0 ? 'its deploy file has no "jobs"' : `it has ${jobs.join(', ')}`
  throw new FleetError('not-found', `${app} has no scheduled job ${job}; ${others}`)
}
