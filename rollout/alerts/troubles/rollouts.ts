import { PRE_DEPLOY } from '../../../protocol/index.ts'
import { endOf, lastCompleted } from '../../ledger/apps/history.ts'
import { jobOf } from '../../ledger/apps/runs.ts'
import { causeOf, describeReason } from '../../ledger/state/reasons.ts'
import type { AppState, HistoryEntry, Reason } from '../../ledger/state/value.ts'
import { type GroupFacts, nameIn, type Trouble } from './trouble.ts'

/** For how long a rollback is still announced after a later rollout has succeeded. */
const RECENT_MS = 5 * 60_000
const SUCCEEDED = 'A later rollout has succeeded.'

/** Finds the rollouts that went back or stopped without an operator's order. They last until one succeeds. */
export function rolloutTroubles(facts: GroupFacts, app: AppState): Trouble[] {
  const succeeded = lastCompleted(app)
  return app.history.flatMap((past): Trouble[] => {
    const { phase, reason, at } = past.end ?? { ...endOf(app), reason: causeOf(app, facts.plans(past.plan)?.body) }
    const isPast = past.generation < succeeded
    const outcome = isPast ? ({ state: 'over', resolution: SUCCEEDED } as const) : ({ state: 'present' } as const)
    const isFailure = reason.code !== 'operator' && reason.code !== 'soaking'
    if (phase === 'reversing' || phase === 'rolled-back') {
      const isEvent = !isPast || facts.now.wall - at <= RECENT_MS
      return isFailure ? [{ ...describe(facts, app, past, reason).rollback, ...outcome, isEvent }] : []
    }
    if (phase !== 'paused' && phase !== 'aborted') return []
    const { rollback, failure } = describe(facts, app, past, reason)
    // The ledger does not say whether it was a rollback that stopped, in which case that is not over.
    return [
      { ...rollback, ...outcome, ...(!isPast && { state: 'uncertain' }) },
      ...(isFailure ? [{ ...failure, ...outcome }] : []),
    ]
  })
}

function describe(
  facts: GroupFacts,
  app: AppState,
  { generation, version }: HistoryEntry,
  reason: Reason,
): Record<'rollback' | 'failure', Omit<Trouble, 'state'>> {
  const { group, layer } = app
  const { node, code } = reason
  const run =
    code === 'pre-deploy-failed' ? jobOf(app, PRE_DEPLOY)?.runs.find(({ due }) => due === generation) : undefined
  const evidence: Trouble['evidence'] = run
    ? { type: 'job', node: run.node, job: PRE_DEPLOY, since: run.since }
    : node && { type: 'update', node }
  const common = {
    group,
    app: layer,
    hosts: node === undefined ? [] : [nameIn(facts, node)],
    cause: describeReason(reason, id => nameIn(facts, id)) || 'It makes no progress.',
    evidence,
  }
  const key = `${group}/${layer}/${generation}`
  return {
    rollback: {
      ...common,
      key: `rollback/${key}`,
      kind: 'rollback',
      severity: 'warning',
      summary: `${version} failed in ${group}, and was rolled back`,
      remedy: `Fix the release and deploy again. See "fleetctl status ${layer} --group ${group}" and "fleetctl evidence list".`,
    },
    failure: {
      ...common,
      key: `rollout/${key}`,
      kind: 'rollout-failed',
      severity: 'problem',
      summary: `the rollout of ${version} in ${group} has ${code === 'stalled' ? 'stalled' : 'failed'}`,
      remedy: `"fleetctl status ${layer} --group ${group}" prints the command that continues or ends it.`,
    },
  }
}
