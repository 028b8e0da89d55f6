// Works out which of a layer's past images constrain a new plan. The ledger's history is short, so each plan carries
// the list of these images forward to the next.

import { type Digest, LIMITS, type Milestone, type Plan, prefixOf, shortNameOf } from '../../../protocol/index.ts'
import type { AppState, HistoryEntry, PlanLookup } from '../../../rollout/index.ts'

/** One image in the order of a layer's rollouts. */
interface Step {
  readonly prefix: string
  readonly milestone: Omit<Milestone, 'followers'> | undefined
}

/** The flags of an image's manifest, or undefined if no reachable member has it. */
export type FlagsOf = (image: Digest) => { readonly barrier: boolean; readonly reversible: boolean } | undefined

const plansOf = ({ history }: AppState, plans: PlanLookup): Plan[] =>
  history.flatMap(({ plan }) => plans(plan)?.body ?? [])

const endOf = ({ end }: HistoryEntry, app: AppState) => (end ?? app).phase

function stepOf({ image, version }: Pick<Plan, 'image' | 'version'>, barrier: boolean, irreversible: boolean): Step {
  const milestone = barrier || irreversible ? { image, version, barrier, irreversible } : undefined
  return { prefix: prefixOf(image), milestone }
}

/** Returns the milestones for the layer's next plan, or undefined if the layer has never had any. */
export function milestonesOf(app: AppState, plans: PlanLookup, flagsOf: FlagsOf): Milestone[] | undefined {
  const listed = plansOf(app, plans).flatMap(({ lineage }) => lineage)
  const isBarrier = (image: Digest): boolean =>
    flagsOf(image)?.barrier ?? listed.some(past => past.barrier && past.image === image)
  const from = app.history.findLastIndex(({ plan }) => plans(plan)?.body.milestones !== undefined)
  // A map keeps its keys in order of insertion.
  const steps = new Map<string, Step>()
  const append = (step: Step): void => {
    const milestone = step.milestone ?? steps.get(step.prefix)?.milestone
    steps.delete(step.prefix)
    steps.set(step.prefix, { ...step, milestone })
  }
  if (from < 0)
    for (const past of listed) append(stepOf(past, isBarrier(past.image), flagsOf(past.image)?.reversible === false))
  else
    for (const { followers, ...milestone } of plans(app.history[from]!.plan)!.body.milestones!) {
      append({ prefix: prefixOf(milestone.image), milestone })
      for (const prefix of followers) append({ prefix, milestone: undefined })
    }
  for (const past of app.history.slice(Math.max(0, from))) {
    const plan = plans(past.plan)?.body
    const phase = endOf(past, app)
    const isMarked = plan?.reversible === false && plan.followsIrreversible === undefined
    const isKnown = steps.has(prefixOf(past.image)) || listed.some(({ image }) => image === past.image)
    // An aborted rollout counts even if the ledger records no updated host, because a host may have been in the middle
    // of its update, or may have run a local plan while offline.
    const isIrreversible = isMarked && phase !== 'rolled-back'
    // Only a rollout that brought the layer to the image, or may have irreversibly changed data, moves a known image.
    const moves =
      phase === 'done'
        ? plan?.purpose !== 'restart'
        : isIrreversible && steps.get(prefixOf(past.image))?.milestone?.barrier !== true
    if (moves || !isKnown) append(stepOf(past, phase === 'done' && isBarrier(past.image), isIrreversible))
  }
  const milestones = withinLimits(grouped([...steps.values()]))
  return from < 0 && milestones.length === 0 ? undefined : milestones
}

function grouped(steps: readonly Step[]): Milestone[] {
  const milestones: Milestone[] = []
  for (const { prefix, milestone } of steps)
    if (milestone === undefined) milestones.at(-1)?.followers.push(prefix)
    else milestones.push({ ...milestone, followers: [] })
  return milestones
}

/** Drops the oldest milestones, each with its followers, until the rest fit in a plan. */
function withinLimits(milestones: readonly Milestone[]): Milestone[] {
  const kept = milestones.slice(-LIMITS.milestones)
  while (kept.flatMap(({ followers }) => followers).length > LIMITS.milestoneFollowers) kept.shift()
  return kept
}

/** Returns the version of the newest irreversible image that the layer has had since `image`, if any. */
export function irreversibleSince(
  app: AppState,
  plans: PlanLookup,
  milestones: readonly Milestone[],
  image: Digest,
): string | undefined {
  const at = milestones.findIndex(each => each.image === image || each.followers.includes(prefixOf(image)))
  const completed = [
    ...plansOf(app, plans).flatMap(({ lineage }) => lineage),
    ...app.history.filter(past => endOf(past, app) === 'done'),
  ]
  if (at < 0 && !completed.some(past => past.image === image)) return undefined
  return milestones.slice(at + 1).findLast(({ irreversible }) => irreversible)?.version
}

/**
 * Returns the version of an irreversible image whose rollout was aborted, and that is newer than the layer's target.
 * Hosts may have run it, so the next rollout must not fall back to that target.
 */
export function irreversibleSinceTarget(
  app: AppState,
  plans: PlanLookup,
  milestones: readonly Milestone[],
): string | undefined {
  const { target } = app
  if (target === null) return milestones.findLast(({ irreversible }) => irreversible)?.version
  // A plan may have forced only some of the hosts back to the target. The ledger then still lists the aborted image.
  const held = target.hold?.irreversible.findLast(image => image !== target.image)
  return (
    irreversibleSince(app, plans, milestones, target.image) ??
    (held && (milestones.find(({ image }) => image === held)?.version ?? shortNameOf(held)))
  )
}
