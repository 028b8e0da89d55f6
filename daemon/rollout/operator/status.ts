import type { NodeId, Plan, RolloutHistory, RolloutStatusView, Statement, WaveView } from '../../../protocol/index.ts'
import {
  activePhase,
  countSettled,
  endOf,
  hasBit,
  isFenced,
  type LedgerValue,
  stageStart,
  stagesOf,
} from '../../../rollout/index.ts'

/** A ledger value as the API shows it. `plan` is its current plan, if this node has it. */
export function statusOf(
  value: LedgerValue,
  plan: Statement<Plan> | undefined,
  nameOf: (node: NodeId) => string,
): RolloutStatusView {
  const total = plan?.body.roster.length ?? 0
  const { ok, failed } = countSettled(value)
  const skipped = (plan?.body.roster ?? []).filter((_, at) => isSkipped(value, at))
  const writtenOff = skipped.filter(node => isFenced(value, node)).length
  const passedOver = skipped.length - writtenOff
  return {
    group: value.group,
    generation: value.generation,
    phase: value.phase,
    image: plan === undefined ? null : { digest: plan.body.image, version: plan.body.version },
    target: plan === undefined ? null : (value.targets[plan.body.layer] ?? null),
    total,
    ok,
    failed,
    pending: Math.max(0, total - ok - failed - skipped.length),
    ...(passedOver === 0 ? {} : { passedOver }),
    ...(writtenOff === 0 ? {} : { writtenOff }),
    permits: value.permits.map(permit => ({
      token: permit.token,
      node: permit.node,
      name: nameOf(permit.node),
      kind: permit.kind,
      since: permit.since,
    })),
    ...(plan === undefined ? {} : { strategy: plan.body.strategy, repeat: repeatOf(value, plan.body) }),
    waves: plan === undefined ? [] : wavesOf(value, plan.body),
    reason: plan === undefined ? value.reason : withHostName(value, plan.body, nameOf),
  }
}

/** Whether the rollout went on without a host. One that left after its update still counts as updated or failed. */
const isSkipped = ({ ok, failed, writtenOff }: LedgerValue, index: number): boolean =>
  hasBit(writtenOff, index) && !hasBit(ok, index) && !hasBit(failed, index)

/** Null unless an undo order would leave the plan's image in place. For an unfinished restart, that is its purpose. */
export function repeatOf({ phase }: LedgerValue, plan: Plan): NonNullable<RolloutStatusView['repeat']> | null {
  const { image, previous, purpose, layer, coordination, maxUnavailable, zones, minHealthy, deadline } = plan
  if (image !== previous || (purpose === 'restart' && phase !== 'done' && phase !== 'aborted')) return null
  return { layer, coordination, maxUnavailable, maxPerZone: zones?.cap ?? null, minHealthy, deadline }
}

/**
 * The ledger names a failed host by its roster position, since all voters must write the same text. This inserts its
 * name.
 */
function withHostName({ reason, failed }: LedgerValue, { roster }: Plan, nameOf: (node: NodeId) => string): string {
  return reason.replace(/^(?:node (\d+) of the roster|the canary) failed/, (text, position: string | undefined) => {
    const node = position === undefined ? roster.find((_, at) => hasBit(failed, at)) : roster[Number(position) - 1]
    return node === undefined ? text : `${position === undefined ? 'the canary ' : ''}${nameOf(node)} failed`
  })
}

/** The stages of a plan that has several: its canaries and the rest, or its waves. */
function wavesOf(value: LedgerValue, plan: Plan): WaveView[] {
  const ends = stagesOf(plan)
  if (ends.length < 2) return []
  const phase = activePhase(value)
  return ends.map((end, at) => {
    const view = { nodes: 0, ok: 0, failed: 0 }
    for (let index = stageStart(plan, at); index < end; index++) {
      view.nodes += 1
      if (hasBit(value.failed, index)) view.failed += 1
      else if (hasBit(value.ok, index)) view.ok += 1
    }
    const state =
      at < value.wave || phase === 'done'
        ? 'over'
        : at > value.wave
          ? 'waiting'
          : phase === 'soaking'
            ? 'soaking'
            : phase === 'canary' || phase === 'rolling'
              ? 'going'
              : 'over'
    return { ...view, state, until: state === 'soaking' ? value.soakUntil : null }
  })
}

/** The generations in the ledger's history, newest first. */
export function historyOf(value: LedgerValue): RolloutHistory {
  return {
    group: value.group,
    generations: value.history.toReversed().map(past => {
      const end = past.end ?? endOf(value)
      return {
        generation: past.generation,
        plan: past.plan,
        layer: past.layer,
        image: { digest: past.image, version: past.version },
        since: past.since,
        phase: end.phase,
        reason: end.reason,
        ok: end.ok,
        failed: end.failed,
        at: end.at,
      }
    }),
  }
}
