import {
  millis,
  type NodeId,
  orderRemedy,
  type PermitView,
  type Plan,
  type RolloutHistory,
  type RolloutStatusView,
  type Statement,
  type WaveView,
} from '../../../protocol/index.ts'
import {
  type App,
  type AppState,
  activePhase,
  awaited,
  causeOf,
  countSettled,
  describePhase,
  describeReason,
  endOf,
  hasBit,
  hasFailed,
  isForward,
  isWrittenOff,
  type Permit,
  type PlanLookup,
  preDeployOf,
  remedyForHeld,
  stageStart,
  stagesOf,
} from '../../../rollout/index.ts'
import { runView } from '../jobs/views.ts'

/** Builds the API view of an app's rollout. `plan` is undefined if this node does not have the rollout's plan. */
export function statusOf(
  app: AppState,
  plan: Statement<Plan> | undefined,
  nameOf: (node: NodeId) => string,
  isWholeHostOn: (node: NodeId) => boolean = () => false,
): RolloutStatusView {
  const total = plan?.body.roster.length ?? 0
  const { ok, failed } = countSettled(app)
  const skipped = (plan?.body.roster ?? []).filter((_, at) => isSkipped(app, at))
  const writtenOff = skipped.filter(node => isWrittenOff(app, node)).length
  const passedOver = skipped.length - writtenOff
  const preDeploy = preDeployOf(app)
  const { code, node, detail } = causeOf(app, plan?.body)
  const reboots = ({ kind, generation, node }: Permit): boolean =>
    (kind === 'replace' || kind === 'revert') && generation === app.generation && isWholeHostOn(node)
  return {
    group: app.group,
    ...(app.layer === '' ? {} : { app: app.layer }),
    generation: app.generation,
    phase: app.phase,
    image: plan === undefined ? null : { digest: plan.body.image, version: plan.body.version },
    target: plan === undefined ? null : (app.target?.image ?? null),
    total,
    ok,
    failed,
    pending: Math.max(0, total - ok - failed - skipped.length),
    ...(passedOver === 0 ? {} : { passedOver }),
    ...(writtenOff === 0 ? {} : { writtenOff }),
    permits: app.permits.map(permit => ({
      ...permitView(permit, nameOf),
      ...(plan &&
        reboots(permit) && { rebootBy: millis(Math.min(permit.since + plan.body.deadline, Number.MAX_SAFE_INTEGER)) }),
    })),
    ...(plan === undefined ? {} : { strategy: plan.body.strategy, repeat: repeatOf(app, plan.body) }),
    ...(plan?.body.reversible === false && { irreversible: plan.body.followsIrreversible ?? plan.body.version }),
    waves: plan === undefined ? [] : wavesOf(app, plan.body),
    reason: describePhase(app, plan?.body, nameOf),
    cause: { code, detail, ...(node === undefined ? {} : { node, name: nameOf(node) }) },
    ...(preDeploy && { preDeploy: runView(preDeploy, nameOf) }),
    ...(app.stopped ? { stopped: true } : {}),
  }
}

/** Whether the rollout skipped this host. A host that left after its update counts as updated or failed instead. */
const isSkipped = ({ ok, failed, writtenOff }: AppState, index: number): boolean =>
  hasBit(writtenOff, index) && !hasBit(ok, index) && !hasBit(failed, index)

/**
 * Returns the plan's settings if the plan redeploys the image that was already running, so that an undo would have no
 * effect. Otherwise returns null. An unfinished restart or placement change also gives null, because undoing one is not
 * meant to change the image.
 */
export function repeatOf({ phase }: AppState, plan: Plan): NonNullable<RolloutStatusView['repeat']> | null {
  const { image, previous, purpose, layer, coordination, maxUnavailable, zones, orderBy, minHealthy, deadline } = plan
  const keepsImage = purpose === 'restart' || plan.placement !== undefined
  if (image !== previous || (keepsImage && phase !== 'done' && phase !== 'aborted')) return null
  return {
    layer,
    coordination,
    maxUnavailable,
    maxPerZone: zones?.cap ?? null,
    ...(orderBy && { orderBy }),
    minHealthy,
    deadline,
  }
}

/**
 * Suggests what an operator can do about a paused or aborted rollout, using only orders that the ledger would accept.
 */
export function remediesOf(
  app: AppState,
  plans: PlanLookup,
  nameOf: (node: NodeId) => string,
  isBlocked: boolean,
): Pick<RolloutStatusView, 'remedy' | 'alternatives'> {
  const { group, layer, phase, target } = app
  const plan = app.plan === null ? undefined : plans(app.plan)?.body
  if (plan === undefined) return {}
  if (phase === 'aborted' && target !== null && target.image !== plan.image && countSettled(app).ok > 0)
    return { remedy: remedyForHeld(app, plans, plan.image, target.image) }
  if (phase !== 'paused') return {}
  const isGoingForward = isForward(activePhase(app))
  const canUndo = isGoingForward && plan.reversible && plan.previous !== null && repeatOf(app, plan) === null
  const ends = [
    ...(canUndo ? [orderRemedy('undo', { group, app: layer })] : []),
    orderRemedy('abort', { group, app: layer }),
  ]
  if (isGoingForward && hasFailed(app, plan)) return { remedy: ends[0]!, alternatives: ends.slice(1) }
  if (app.reason.code !== 'stalled') return { remedy: orderRemedy('resume', { group, app: layer }), alternatives: ends }
  // A stalled rollout resumes by itself once a host can proceed, so suggest diagnosing the next host first.
  const [next] = isBlocked ? [] : awaited(app, plan).map(nameOf)
  if (next === undefined) return { alternatives: ends }
  const remedy = { advice: `to see what ${next} is waiting for`, command: `fleetctl rollout explain ${next}` }
  const retry = { ...orderRemedy('resume', { group, app: layer }), advice: 'to retry a drain hook that failed' }
  return { remedy, alternatives: [retry, ...ends] }
}

/** Describes a plan's stages: the canaries and the rest, or its waves. Empty if the plan has a single stage. */
function wavesOf(app: AppState, plan: Plan): WaveView[] {
  const ends = stagesOf(plan)
  if (ends.length < 2) return []
  const phase = activePhase(app)
  return ends.map((end, at) => {
    const view = { nodes: 0, ok: 0, failed: 0 }
    for (let index = stageStart(plan, at); index < end; index++) {
      view.nodes += 1
      if (hasBit(app.failed, index)) view.failed += 1
      else if (hasBit(app.ok, index)) view.ok += 1
    }
    const state =
      at < app.wave || phase === 'done'
        ? 'over'
        : at > app.wave
          ? 'waiting'
          : phase === 'soaking'
            ? 'soaking'
            : phase === 'canary' || phase === 'rolling'
              ? 'going'
              : 'over'
    return { ...view, state, until: state === 'soaking' ? app.soakUntil : null }
  })
}

/** The generations of these apps, newest first. */
export function historyOf(group: string, apps: readonly App[], nameOf: (node: NodeId) => string): RolloutHistory {
  const generations = apps.flatMap(app =>
    app.history.map(({ generation, plan, layer, image, version, since, end }) => {
      const { phase, reason, ok, failed, at } = end ?? endOf(app)
      return {
        generation,
        plan,
        layer,
        image: { digest: image, version },
        since,
        phase,
        reason: describeReason(reason, nameOf),
        ok,
        failed,
        at,
      }
    }),
  )
  return { group, generations: generations.sort((a, b) => b.generation - a.generation) }
}

export const permitView = (
  { token, node, name = node, kind, since, app }: Permit,
  nameOf: (node: NodeId) => string,
): PermitView => ({
  token,
  node,
  name: nameOf(node) === node ? name : nameOf(node),
  kind,
  since,
  ...(app === undefined ? {} : { app }),
})

/** Returns the outcome of an app's last rollout from the history, for clients that still follow an archived rollout. */
export function archivedOutcome(
  { history, target }: App,
  nameOf: (node: NodeId) => string,
): Partial<RolloutStatusView> {
  const last = history.at(-1)
  if (last?.end == null) return {}
  const { phase, ok, failed, reason } = last.end
  const image = { digest: last.image, version: last.version }
  return {
    phase,
    image,
    target: target?.image ?? null,
    total: ok + failed,
    ok,
    failed,
    reason: describeReason(reason, nameOf),
  }
}
