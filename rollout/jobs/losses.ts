import { isReachable, type Millis, type NodeId, PRE_DEPLOY } from '../../protocol/index.ts'
import { openRunOf } from '../ledger/apps/runs.ts'
import { isFenced } from '../ledger/exclusions.ts'
import { appsOf } from '../ledger/read.ts'
import type { ActionOf, JobRun, LedgerValue } from '../ledger/value.ts'
import { majorityOf } from '../ledger/voter-selection.ts'

// How voters end the runs whose hosts cannot report.

/** Long enough for a daemon to restart, during which its commands go on. */
const GRACE_MS = 30_000

const openRunsOf = (value: LedgerValue): { app: string; job: string; run: JobRun }[] =>
  appsOf(value).flatMap(({ layer: app, jobs = [] }) =>
    jobs.flatMap(job => [openRunOf(job) ?? []].flat().map(run => ({ app, job: job.name, run }))),
  )

/** What one voter has seen of the host of each run in progress, by the run's id, and since when. */
export type RunWatch = ReadonlyMap<number, { readonly isGone: boolean; readonly since: number }>

/** Undefined if no run is in progress. */
export function watchRuns(
  before: RunWatch,
  value: LedgerValue,
  find: (node: NodeId) => { readonly status: string; readonly group?: string } | undefined,
  now: number,
): RunWatch | undefined {
  const runs = openRunsOf(value).map(({ run }) => run)
  if (runs.length === 0) return undefined
  // To a voter that is cut off, every other host looks gone.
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
 * A host that is only cut off goes on with its job, so the next run waits until that has timed out. The same holds for a
 * host that is there and does not report. A deploy does not wait for a host that is gone, since only an operator starts
 * the next one.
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
