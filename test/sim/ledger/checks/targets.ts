import type { Digest, Plan, RolloutPhase } from '../../../../protocol/index.ts'
import { hasBit, type LedgerValue, PERMIT_READ_VALID_MS } from '../../../../rollout/index.ts'
import { IMAGES } from '../fleet.ts'
import type { Host, Layer, TargetCheck, World } from '../types.ts'

/** A plan that has started, and how far it has got. */
interface Rollout {
  readonly plan: Plan
  readonly phase: RolloutPhase
}

const nameOf = (image: Digest | null | undefined): string => (image ? `v${IMAGES.indexOf(image) + 1}` : 'nothing')
const selects = ({ select }: Plan, { member }: Host): boolean =>
  select?.every(([, rack]) => rack === member.rack) === true

const rolloutsOf = (world: World, value: LedgerValue, layer: Layer): Rollout[] =>
  value.history
    .map(({ plan, end }) => ({ plan: world.plan(plan)!.body, phase: end?.phase ?? value.phase }))
    .filter(({ plan }) => plan.layer === layer.name)

/**
 * The image of the last plan that completed, and the plans that completed it since another image was the target. It is
 * derived from the plans and how they ended.
 */
function targetOf(world: World, rollouts: readonly Rollout[], layer: Layer) {
  let image = world.begin.targets[layer.name]
  let plans: Plan[] = []
  for (const { plan, phase } of rollouts) {
    // An undo that was aborted has not changed the target back. No completed plan says whom it binds.
    if (phase === 'aborted' && world.checks.targets.hadCompleted(plan)) [image, plans] = [plan.image, []]
    if (phase !== 'done') continue
    plans = plan.image === image ? [...plans, plan] : [plan]
    image = plan.image
  }
  return { image, plans }
}

/** Whether the host's image is that of a plan for all selected hosts which was undone after the target completed. */
function runsUndoneImage(rollouts: readonly Rollout[], { current }: Layer): boolean {
  const since = rollouts.slice(rollouts.findLastIndex(({ phase }) => phase === 'done') + 1)
  return since.some(({ plan, phase }) => phase === 'rolled-back' && plan.image === current && plan.select !== undefined)
}

/** An abort holds a host until a later plan selects it. */
function isHeldByAbort(rollouts: readonly Rollout[], host: Host): boolean {
  const last = rollouts.findLast(({ plan, phase }) => phase === 'aborted' || selects(plan, host))
  return last?.phase === 'aborted'
}

/** Whether the newest plan still binds this member of its roster, which was not skipped or replaced and did not fail. */
function isOwedStep(world: World, value: LedgerValue, host: Host, layer: Layer): boolean {
  const plan = world.plan(value.plan)?.body
  const index = plan?.layer === layer.name ? plan.roster.indexOf(host.node) : -1
  if (index < 0 || hasBit(value.writtenOff, index) || world.checks.targets.wasStoodInFor(host)) return false
  return value.phase === 'rolled-back'
    ? hasBit(value.ok, index)
    : value.phase === 'done' && !hasBit(value.failed, index)
}

/** The explanations that are true of a layer that is off its target. */
function validReasons(world: World, value: LedgerValue, host: Host, layer: Layer): RegExp[] {
  const rollouts = rolloutsOf(world, value, layer)
  const { image, plans } = targetOf(world, rollouts, layer)
  const isBound =
    plans.some(plan => selects(plan, host)) || runsUndoneImage(rollouts, layer) || isOwedStep(world, value, host, layer)
  const hasFailures = value.failed.some(bits => bits !== 0)
  const reasons: [boolean, RegExp][] = [
    [value.fenced.includes(host.node), /written off/],
    [isHeldByAbort(rollouts, host), /aborted|does not select|binds only/],
    [!isBound, /does not select|binds only|no longer says/],
    [value.generation === 0, /no rollout yet/],
    [value.denied.includes(image!) || hasFailures, /has failed in this group|failure limit/],
    [hasFailures && world.checks.targets.wasStoodInFor(host), /a stand-in for it/],
    [layer.hasFailedOnce, /retrying at|failed in generation/],
  ]
  return reasons.filter(([isTrue]) => isTrue).map(([, pattern]) => pattern)
}

/** Whether this value lets a host converge to `to`. */
function allows(world: World, value: LedgerValue, host: Host, layer: Layer, to: Digest): boolean {
  const rollouts = rolloutsOf(world, value, layer)
  const last = rollouts.at(-1)
  if (last === undefined || value.phase === 'paused') return false
  // An undo after the abort also takes its image off the hosts that its plan did not select.
  const isUndone = rollouts
    .slice(rollouts.findLastIndex(past => past.phase === 'aborted') + 1)
    .some(past => ['reversing', 'rolled-back'].includes(past.phase) && past.plan.image === layer.current)
  if (isHeldByAbort(rollouts, host) && !isUndone) return false
  const { plan, phase } = last
  if (phase === 'reversing') return to === plan.previous && (selects(plan, host) || layer.current === plan.image)
  if (phase === 'canary' || phase === 'rolling' || phase === 'soaking')
    return to === plan.image && selects(plan, host) && Number.isFinite(layer.failingSince)
  const { image, plans } = targetOf(world, rollouts, layer)
  const ranUndone = rollouts.some(past => past.phase === 'rolled-back' && past.plan.image === layer.current)
  return to === image && (ranUndone || plans.some(done => selects(done, host)))
}

export function createTargetCheck(world: () => World): TargetCheck {
  /** The committed values, each with the time at which the next one was learned. */
  const values: { readonly value: LedgerValue; until: number }[] = []

  function offTarget(): { host: Host; layer: Layer; target: Digest }[] {
    const value = world().watch.newest()
    return world()
      .all.filter(({ alive }) => alive)
      .flatMap(host =>
        host.layers.flatMap(layer => {
          const target = targetOf(world(), rolloutsOf(world(), value, layer), layer).image
          return target === undefined || target === layer.current ? [] : [{ host, layer, target }]
        }),
      )
  }

  return {
    committed(value) {
      if (values.length > 0) values.at(-1)!.until = world().now
      values.push({ value, until: Number.POSITIVE_INFINITY })
    },
    flips(host, layer) {
      const { intent } = layer
      if (intent?.act !== 'replace' || intent.converges !== true) return
      const recent = values.filter(({ until }) => until >= world().now - PERMIT_READ_VALID_MS)
      if (!recent.some(({ value }) => allows(world(), value, host, layer, intent.to)))
        world().watch.violations.push(`I8: a host converges to ${nameOf(intent.to)}, which no plan asks of it`)
    },
    straggler() {
      for (const { host, layer, target } of offTarget()) {
        const { waitingFor } = layer.machine.view()
        if (validReasons(world(), world().watch.newest(), host, layer).some(reason => reason.test(waitingFor))) continue
        const runs = `layer ${layer.name} of host ${world().all.indexOf(host)} runs ${nameOf(layer.current)}`
        return `I8: ${runs} instead of ${nameOf(target)}, and says "${waitingFor}"`
      }
      return undefined
    },
    wasStoodInFor({ node }) {
      const newest = world().watch.newest().generation
      return values.some(({ value }) => value.permits.some(held => held.seat === node && held.generation === newest))
    },
    hadCompleted: ({ generation, layer, image, previous }) =>
      image !== previous &&
      values.some(({ value }) => value.generation === generation && value.targets[layer] === image),
    countOffTarget: () => offTarget().length,
  }
}
