import { isReachable, PRE_DEPLOY } from '../../protocol/index.ts'
import { openRunOf } from '../ledger/apps/runs.ts'
import { isWrittenOff } from '../ledger/rules/exclusions.ts'
import { appsOf } from '../ledger/state/read.ts'
import type { JobRun, LedgerValue } from '../ledger/state/value.ts'
import type { Duty, DutyView, Finding } from './duty.ts'
import { isVoter, reachesMajority } from './voters.ts'

const INTERVAL_MS = 1_000
/** Gives the host's daemon time to restart, since a restart does not stop running commands. */
const GRACE_MS = 30_000

interface OpenRun {
  readonly app: string
  readonly job: string
  readonly run: JobRun
}

/** Whether this voter considers a run's host gone, and since which `watchedMs`. */
interface Sighting {
  readonly isGone: boolean
  readonly since: number
}

const openRunsOf = (value: LedgerValue): OpenRun[] =>
  appsOf(value).flatMap(({ layer: app, jobs = [] }) =>
    jobs.flatMap(job => [openRunOf(job) ?? []].flat().map(run => ({ app, job: job.name, run }))),
  )

/** Ends the job runs whose hosts can no longer report a result. */
export const lostRuns: Duty = {
  name: 'lost-runs',
  pacing: { everyMs: INTERVAL_MS, takesTurns: true, timeoutMs: 10_000, retryMs: INTERVAL_MS },
  applies: view => isVoter(view) && openRunsOf(view.value).length > 0,
  start() {
    let seen = new Map<number, Sighting>()
    return {
      look(view) {
        const open = reachesMajority(view) ? openRunsOf(view.value) : []
        seen = new Map(open.map(({ run }) => [run.id, sightingOf(view, run, seen.get(run.id))]))
        return open.filter(each => isLost(view, each, seen.get(each.run.id)!)).map(each => endOf(view, each))
      },
    }
  },
}

function sightingOf({ members, value, watchedMs }: DutyView, run: JobRun, before: Sighting | undefined): Sighting {
  const member = members.find(run.node)
  const isGone = !isReachable(member) || member?.group !== value.group
  return before?.isGone === isGone ? before : { isGone, since: watchedMs }
}

/**
 * A partitioned or silent host may still be running its job, so a run is lost only after the job's timeout. A pre-deploy
 * run on an unreachable host needs no such wait, because no second run can start until an operator deploys again.
 */
function isLost({ value, watchedMs }: DutyView, { job, run }: OpenRun, { isGone, since }: Sighting): boolean {
  if (isGone && isWrittenOff(value, run.node)) return true
  return watchedMs - since >= GRACE_MS + (isGone && job === PRE_DEPLOY ? 0 : run.timeout)
}

const endOf = ({ now }: DutyView, { app, job, run: { node, due, id } }: OpenRun): Finding => ({
  type: 'due',
  key: String(id),
  action: { type: 'finish', outcome: 'lost', code: null, app, job, node, due, id, now: now.wall },
})
