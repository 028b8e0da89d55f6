import { isReachable, type Millis, type NodeId, PRE_DEPLOY } from '../../protocol/index.ts'
import { openRunOf } from '../ledger/apps/runs.ts'
import { isFenced } from '../ledger/rules/exclusions.ts'
import { appsOf } from '../ledger/state/read.ts'
import type { ActionOf, JobRun, LedgerValue } from '../ledger/state/value.ts'
import { majorityOf } from '../ledger/voters/selection.ts'

// Lets voters mark a job run as lost when its host cannot report the result.

/**
 * The grace period before a run counts as lost. It gives the host's daemon time to restart, since a restart does not
 * stop running commands.
 */
const GRACE_MS = 30_000

const openRunsOf = (value: LedgerValue): { app: string; job: string; run: JobRun }[] =>
  appsOf(value).flatMap(({ layer: app, jobs = [] }) =>
    jobs.flatMap(job => [openRunOf(job) ?? []].flat().map(run => ({ app, job: job.name, run }))),
  )

/** For each job run in progress, by id: whether this voter considers the run's host gone, and since when. */
export type RunWatch = ReadonlyMap<number, { readonly isGone: boolean; readonly since: number }>

/** Updates the reachability of the hosts that are running jobs. Returns undefined if no run is in progress. */
export function watchRuns(
  before: RunWatch,
  value: LedgerValue,
  find: (node: NodeId) => { readonly status: string; readonly group?: string } | undefined,
  now: number,
): RunWatch | undefined {
  const runs = openRunsOf(value).map(({ run }) => run)
  if (runs.length === 0) return undefined
  // Track nothing while this voter cannot reach a majority: to a partitioned voter, every other host looks gone.
  if (value.voters.filter(voter => isReachable(find(voter))).length < majorityOf(value.voters.length)) return new Map()
  return new Map(
    runs.map(({ id, node }) => {
      const isGone = !isReachable(find(node)) || (find(node)?.group ?? value.group) !== value.group
      const seen = before.get(id)
      return [id, seen?.isGone === isGone ? seen : { isGone, since: now }]
    }),
  )
}

/**
 * Returns the actions that mark runs as lost. A partitioned or silent host may still be running its job, so a run is
 * marked only after the job's timeout. A pre-deploy run on an unreachable host is marked without that wait, because no
 * second run can start until an operator deploys again.
 */
export function lostRuns(value: LedgerValue, watch: RunWatch, watched: number, now: Millis): ActionOf<'finish'>[] {
  return openRunsOf(value)
    .filter(({ job, run: { id, node, timeout } }) => {
      const seen = watch.get(id)
      if (seen === undefined) return false
      if (seen.isGone && isFenced(value, node)) return true
      return watched - seen.since >= GRACE_MS + (seen.isGone && job === PRE_DEPLOY ? 0 : timeout)
    })
    .map(({ app, job, run: { node, due, id } }) => ({
      ...({ type: 'finish', outcome: 'lost', code: null } as const),
      ...{ app, job, node, due, id, now },
    }))
}
