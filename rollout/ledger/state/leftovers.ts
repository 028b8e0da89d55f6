import type { Millis, NodeId } from '../../../protocol/index.ts'
import { openRunOf } from '../apps/runs.ts'
import { appsOf } from './read.ts'
import { isHostPermit } from './state.ts'
import type { LedgerAction, LedgerValue } from './value.ts'

/** Returns the actions that end the permits and job runs of a host that has moved out of the ledger's group. */
export function leftoversOf(value: LedgerValue, node: NodeId, now: Millis): LedgerAction[] {
  const reason = 'the host has moved to another group'
  const releases = value.permits
    .filter(permit => permit.node === node)
    .map((permit): LedgerAction => {
      // An unfinished update says nothing about its image.
      const outcome = isHostPermit(permit) ? 'ok' : 'skipped'
      return { type: 'release', node, token: permit.token, outcome, reason, now }
    })
  const finishes = appsOf(value).flatMap(({ layer: app, jobs = [] }) =>
    jobs.flatMap((job): LedgerAction[] => {
      const run = openRunOf(job)
      if (run?.node !== node) return []
      return [
        { type: 'finish', app, job: job.name, node, due: run.due, id: run.id, outcome: 'stopped', code: null, now },
      ]
    }),
  )
  return [...releases, ...finishes]
}
