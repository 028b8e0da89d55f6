import { millis, PRE_DEPLOY } from '../../../protocol/index.ts'
import { endOf, lastCompleted } from '../../ledger/apps/history.ts'
import { jobOf } from '../../ledger/apps/runs.ts'
import { causeOf, describeReason } from '../../ledger/state/reasons.ts'
import type { AppState, HistoryEntry, Reason } from '../../ledger/state/value.ts'
import { type GroupFacts, nameIn, type Trouble } from './trouble.ts'

/** For how long a failure is still announced after a later rollout has succeeded. */
const RECENT_MS = 5 * 60_000

/** Finds the rollouts that went back or stopped without an operator's order. They last until one succeeds. */
export function rolloutTroubles(facts: GroupFacts, app: AppState): Trouble[] {
  const succeeded = lastCompleted(app)
  return app.history.flatMap(past => {
    const plan = facts.plans(past.plan)?.body
    const end = past.end ?? { ...endOf(app), reason: causeOf(app, plan) }
    const { phase, reason } = end
    const isPast = past.generation < succeeded
    if (isPast && facts.now.wall - end.at > RECENT_MS) return []
    const hasEnded = phase === 'reversing' || phase === 'rolled-back' || phase === 'aborted'
    const isFailure = reason.code !== 'operator' && reason.code !== 'soaking'
    if (!isFailure || (!hasEnded && phase !== 'paused')) return []
    const trouble = describe(facts, app, past, reason, phase)
    // A paused rollout may go on by itself, so it is no event.
    return { ...trouble, state: isPast ? 'over' : 'present', ...(hasEnded && { happenedAt: millis(0) }) }
  })
}

function describe(
  facts: GroupFacts,
  app: AppState,
  { generation, version }: HistoryEntry,
  reason: Reason,
  phase: AppState['phase'],
): Omit<Trouble, 'state'> {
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
  if (phase === 'reversing' || phase === 'rolled-back')
    return {
      ...common,
      key: `rollback/${key}`,
      kind: 'rollback',
      severity: 'warning',
      summary: `${version} failed in ${group}, and was rolled back`,
      remedy: `Fix the release and deploy again. See "fleetctl status ${layer} --group ${group}" and "fleetctl evidence list".`,
    }
  return {
    ...common,
    key: `rollout/${key}`,
    kind: 'rollout-failed',
    severity: 'problem',
    summary: `the rollout of ${version} in ${group} has ${code === 'stalled' ? 'stalled' : 'failed'}`,
    remedy: `"fleetctl status ${layer} --group ${group}" prints the command that continues or ends it.`,
  }
}
