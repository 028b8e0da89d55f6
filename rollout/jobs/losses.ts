import { isReachable, type Millis, type NodeId, PRE_DEPLOY } from '../../protocol/index.ts'
import { openRunOf } from '../ledger/apps/runs.ts'
import { isFenced } from '../ledger/exclusions.ts'
import { appsOf } from '../ledger/read.ts'
import type { Absences } from '../ledger/reclaim.ts'
import type { ActionOf, JobRun, LedgerValue } from '../ledger/value.ts'
import { majorityOf } from '../ledger/voter-selection.ts'

// How voters end the runs of hosts that are gone.

/** Long enough for a daemon to restart, during which its commands go on. */
const GRACE_MS = 30_000

const openRunsOf = (value: LedgerValue): { app: string; job: string; run: JobRun }[] =>
  appsOf(value).flatMap(({ layer: app, jobs = [] }) =>
    jobs.flatMap(job => [openRunOf(job) ?? []].flat().map(run => ({ app, job: job.name, run }))),
  )

/** Since when one voter has seen the host of each run in progress unreachable. Undefined if no run is in progress. */
export function trackUnreachable(
  before: Absences,
  value: LedgerValue,
  find: (node: NodeId) => { readonly status: string } | undefined,
  now: number,
): Absences | undefined {
  const hosts = openRunsOf(value).map(({ run }) => run.node)
  if (hosts.length === 0) return undefined
  // To a voter that is cut off, every other host looks gone.
  if (value.voters.filter(voter => isReachable(find(voter))).length < majorityOf(value.voters.length)) return new Map()
  return new Map(hosts.filter(node => !isReachable(find(node))).map(node => [node, before.get(node) ?? now]))
}

/**
 * A host that is only cut off goes on with its job, so the next run waits until that has timed out. A deploy does not
 * wait for that, since only an operator starts the next one.
 */
export function lostRuns(value: LedgerValue, absences: Absences, watched: number, now: Millis): ActionOf<'finish'>[] {
  return openRunsOf(value)
    .filter(({ job, run: { node, timeout } }) => {
      const patience = isFenced(value, node) ? 0 : GRACE_MS + (job === PRE_DEPLOY ? 0 : timeout)
      return absences.has(node) && watched - absences.get(node)! >= patience
    })
    .map(({ app, job, run: { node, due, id } }) => ({
      ...({ type: 'finish', outcome: 'lost', code: null } as const),
      ...{ app, job, node, due, id, now },
    }))
}
