import type { Digest, Plan, RolloutPhase } from '../../../../protocol/index.ts'
import { type LedgerValue, PERMIT_READ_VALID_MS } from '../../../../rollout/index.ts'
import { versionOf } from '../fleet.ts'
import type { Host, Layer, TargetCheck, World } from '../types.ts'
import { appOf, hasApps, historyOf, includes, isSet, rolloutOf, storedTarget } from './read.ts'

/** A started plan and its latest phase. */
interface Rollout {
  readonly plan: Plan
  readonly phase: RolloutPhase
}

const nameOf = (image: Digest | null | undefined): string => (image ? `v${versionOf(image)}` : 'nothing')
const selects = ({ select }: Plan, { member }: Host): boolean =>
  select?.every(([, rack]) => rack === member.rack) === true

/**
 * Whether a completed plan applies to a host. A plan without a selector applies only to a system layer that has no
 * image yet.
 */
const binds = (plan: Plan, host: Host, { isSystem, current }: Layer): boolean =>
  selects(plan, host) || (isSystem && current === null && plan.select === undefined)

const rolloutsOf = (world: World, value: LedgerValue, layer: Layer): Rollout[] =>
  historyOf(value, layer.name)
    .map(({ plan, phase }) => ({ plan: world.plan(plan)!.body, phase }))
    .filter(({ plan, phase }) => phase !== 'rolled-back' || !world.checks.targets.wasCancelled(plan))

/**
 * Derives a layer's target from the rollout history. Returns the image of the last completed plan, and all the plans
 * that completed with that image since it became the target.
 */
function targetOf(world: World, rollouts: readonly Rollout[], layer: Layer) {
  let image = storedTarget(world.begin, layer.name) ?? undefined
  let plans: Plan[] = []
  for (const { plan, phase } of rollouts) {
    if (phase === 'aborted' && world.checks.targets.wasStopped(plan)) continue
    // If the undo of a completed plan is aborted, hosts should still run the plan's image. A per-app ledger then still
    // records which hosts the plan applies to, but a legacy ledger does not.
    const isBinding = phase === 'done' || (phase === 'aborted' && world.checks.targets.wasDonePerApp(plan))
    if (!isBinding && phase === 'aborted' && world.checks.targets.hadCompleted(plan)) [image, plans] = [plan.image, []]
    if (!isBinding) continue
    plans = plan.image === image ? [...plans, plan] : [plan]
    image = plan.image
  }
  return { image, plans }
}

/**
 * Whether a rollout of the layer's current image was rolled back after the last completed plan. Ignores plans without a
 * selector.
 */
function runsUndoneImage(rollouts: readonly Rollout[], { current }: Layer): boolean {
  const since = rollouts.slice(rollouts.findLastIndex(({ phase }) => phase === 'done') + 1)
  return since.some(({ plan, phase }) => phase === 'rolled-back' && plan.image === current && plan.select !== undefined)
}

/**
 * Whether an aborted rollout keeps the host from catching up with the app's desired image. The block lasts until a
 * later plan selects the host.
 */
function isHeldByAbort(rollouts: readonly Rollout[], host: Host, layer: Layer): boolean {
  const last = rollouts.findLast(
    ({ plan, phase }) => phase === 'aborted' || (phase === 'done' ? binds(plan, host, layer) : selects(plan, host)),
  )
  return last?.phase === 'aborted'
}

/**
 * Whether the host is in the newest plan's roster and must follow that plan's update or rollback. False if the host
 * failed, was skipped, or had another host take its roster position.
 */
function isOwedStep(world: World, value: LedgerValue, host: Host, layer: Layer): boolean {
  const rollout = rolloutOf(value, layer.name)
  if (rollout === undefined) return false
  const { plan, phase, ok, failed, writtenOff } = rollout
  const index = world.plan(plan)!.body.roster.indexOf(host.node)
  if (index < 0 || isSet(writtenOff, index) || world.checks.targets.wasStoodInFor(host, rollout)) return false
  return phase === 'rolled-back' ? isSet(ok, index) : phase === 'done' && !isSet(failed, index)
}

/** Returns the image that a layer should run, null if it should be stopped, or undefined if no plan has decided. */
function wantedIn(world: World, value: LedgerValue, host: Host, layer: Layer): Digest | null | undefined {
  if (!includes(appOf(value, layer.name), host)) return null
  const rollouts = rolloutsOf(world, value, layer)
  const hasFailed = ({ plan, phase }: Rollout): boolean =>
    phase === 'aborted' && plan.onFailure === 'stop' && !world.watch.wasOrdered('abort', plan.generation)
  const origin = rollouts.findLast(({ plan }) => plan.image === layer.current)
  const isStopped = origin !== undefined && hasFailed(origin) && hasFailed(rollouts.at(-1)!)
  return targetOf(world, rollouts, layer).image ?? (isStopped ? null : undefined)
}

/** Returns patterns for the status messages that would correctly explain why a layer is not on its target image. */
function validReasons(world: World, value: LedgerValue, host: Host, layer: Layer): RegExp[] {
  const rollouts = rolloutsOf(world, value, layer)
  const { image, plans } = targetOf(world, rollouts, layer)
  const isBound =
    plans.some(plan => binds(plan, host, layer)) ||
    runsUndoneImage(rollouts, layer) ||
    isOwedStep(world, value, host, layer)
  const newest = rolloutOf(value, layer.name)
  const hasFailures = newest?.failed.some(bits => bits !== 0) === true
  const reasons: [boolean, RegExp][] = [
    [value.fenced.includes(host.node), /written off/],
    [layer.isHeld === true && appOf(value, layer.name)?.placement?.failover === null, /held back/],
    [isHeldByAbort(rollouts, host, layer), /aborted|does not select|applies only to/],
    [!isBound, /does not select|applies only to|no longer records/],
    [value.denied.includes(image!) || hasFailures, /has failed in this group|failure limit/],
    [hasFailures && world.checks.targets.wasStoodInFor(host, newest!), /took its place/],
    [layer.wasUnhealthyIn === newest?.generation && hasFailures, /became unhealthy afterwards/],
    [layer.hasFailedOnce, /retrying at|failed in generation/],
    [layer.isSystem && layer.hasFailedOnce, /failed on this host .* not boot this image again/],
  ]
  return reasons.filter(([isTrue]) => isTrue).map(([, pattern]) => pattern)
}

/** Whether this ledger value lets the host's layer converge to the image `to`. */
function allows(world: World, value: LedgerValue, host: Host, layer: Layer, to: Digest): boolean {
  const rollouts = rolloutsOf(world, value, layer)
  const last = rollouts.at(-1)
  if (last === undefined) return false
  // A stall only reports that nothing moves. Unlike an operator's pause, it keeps no host from trying.
  const app = appOf(value, layer.name)
  const phase = app?.phase === 'paused' && app.reason.code === 'stalled' ? app.resumeTo : last.phase
  if ((hasApps(value) ? phase : value.phase) === 'paused') return false
  // An aborted rollout normally keeps hosts on their current image. But if a later rollout of that image is rolled
  // back, every host that runs the image may leave it, even a host that the later plan did not select.
  const isUndone = rollouts
    .slice(rollouts.findLastIndex(past => past.phase === 'aborted') + 1)
    .some(past => ['reversing', 'rolled-back'].includes(past.phase) && past.plan.image === layer.current)
  if (isHeldByAbort(rollouts, host, layer) && !isUndone) return false
  const { plan } = last
  if (phase === 'reversing') return to === plan.previous && (selects(plan, host) || layer.current === plan.image)
  if (phase === 'canary' || phase === 'rolling' || phase === 'soaking')
    return to === plan.image && selects(plan, host) && Number.isFinite(layer.failingSince)
  const { image, plans } = targetOf(world, rollouts, layer)
  const ranUndone = rollouts.some(past => past.phase === 'rolled-back' && past.plan.image === layer.current)
  return to === image && (ranUndone || plans.some(done => binds(done, host, layer)))
}

export function createTargetCheck(world: () => World): TargetCheck {
  /** The committed ledger values. `until` is the time at which a newer value was first seen. */
  const values: { readonly value: LedgerValue; until: number }[] = []
  const reported = new Set<string>()
  /** The steps of stack deploys that were stopped or cancelled, by generation. */
  const [stopped, cancelled] = [new Set<number>(), new Set<number>()]

  function offTarget(app?: string): { host: Host; layer: Layer; target: Digest | null }[] {
    const value = world().watch.newest()
    return world()
      .all.filter(({ alive }) => alive)
      .flatMap(host =>
        host.layers.flatMap(layer => {
          const target = layer.name === (app ?? layer.name) ? wantedIn(world(), value, host, layer) : undefined
          return target === undefined || target === layer.current ? [] : [{ host, layer, target }]
        }),
      )
  }

  return {
    committed(value) {
      if (values.length > 0) values.at(-1)!.until = world().now
      values.push({ value, until: Number.POSITIVE_INFINITY })
      for (const { generation, phase, reason, target, ...app } of hasApps(value) ? value.apps : []) {
        if (reason.code !== 'stack-failed') continue
        if (app.stopped) stopped.add(generation)
        if (phase === 'rolled-back' && !target!.undone.some(each => each.generation === generation))
          cancelled.add(generation)
      }
    },
    wasStopped: ({ generation }) => stopped.has(generation),
    wasCancelled: ({ generation }) => cancelled.has(generation),
    flips(host, layer) {
      const { intent } = layer
      if (intent?.act !== 'replace' || intent.converges !== true) return
      const recent = values.filter(({ until }) => until >= world().now - PERMIT_READ_VALID_MS)
      if (!recent.some(({ value }) => allows(world(), value, host, layer, intent.to)))
        world().watch.violations.push(`I8: a host converges to ${nameOf(intent.to)}, which no plan asks of it`)
    },
    straggler(app) {
      for (const { host, layer, target } of offTarget(app)) {
        const { waitingFor } = layer.machine.view()
        if (target === null)
          return `I8: an unwanted ${app} runs on host ${world().all.indexOf(host)}, which says "${waitingFor}"`
        if (validReasons(world(), world().watch.newest(), host, layer).some(reason => reason.test(waitingFor))) continue
        const runs = `layer ${layer.name} of host ${world().all.indexOf(host)} runs ${nameOf(layer.current)}`
        return `I8: ${runs} instead of ${nameOf(target)}, and says "${waitingFor}"`
      }
      return undefined
    },
    reportsFor: (seat, generation) => void reported.add(`${seat} ${generation}`),
    wasStoodInFor({ node }, { generation }) {
      if (reported.has(`${node} ${generation}`)) return true
      return values.some(({ value }) =>
        value.permits.some(held => held.seat === node && held.generation === generation),
      )
    },
    hadCompleted: ({ generation, layer, image, previous }) =>
      image !== previous &&
      values.some(
        ({ value }) => rolloutOf(value, layer)?.generation === generation && storedTarget(value, layer) === image,
      ),
    wasDonePerApp: ({ generation, layer }) =>
      values.some(
        ({ value }) => appOf(value, layer)?.generation === generation && appOf(value, layer)?.phase === 'done',
      ),
    countOffTarget: () => offTarget().length,
  }
}
