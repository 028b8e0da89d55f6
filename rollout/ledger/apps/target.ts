import { isDeepStrictEqual } from 'node:util'
import type { Millis, Plan, Selector, Statement } from '../../../protocol/index.ts'
import type { App, Hold, Target, Terms } from '../state/state.ts'

// Updates an app's target, the image that its hosts should run, when a rollout ends.

/**
 * The maximum length of each list of past rollouts in a `Target`, which says what image an app's hosts should run. When
 * the oldest entry is dropped, the hosts that it applied to keep their current image.
 */
export const MAX_TARGET_ENTRIES = 16

export const termsOf = ({ id, body }: Statement<Plan>): Terms => ({
  generation: body.generation,
  plan: id,
  image: body.image,
  select: body.select ?? null,
  force: body.force,
  reversible: body.reversible,
  isRestart: body.purpose === 'restart',
  expires: body.coordination === 'local' ? body.notAfter : null,
})

/** Whether `later` is known to select every host that `earlier` does. */
const covers = (later: Selector | null, earlier: Selector | null): boolean =>
  later?.length === 0 || isDeepStrictEqual(later, earlier)

function lift(hold: Hold | null, { select }: Terms): Hold | null {
  if (hold === null || select === null) return hold
  return { ...hold, lifted: [...hold.lifted.filter(each => !covers(select, each)), select].slice(-MAX_TARGET_ENTRIES) }
}

/**
 * Returns the app's target after a rollout completes. If the image is unchanged, the plan's hosts are added to those
 * already covered.
 */
export function completed(target: Target | null, terms: Terms): Target {
  const { image, select, isRestart } = terms
  if (target?.image !== image || select?.length === 0) return { image, scopes: [terms], undone: [], hold: null }
  if (isRestart && select === null) return target
  const scopes = [...target.scopes.filter(each => !covers(select, each.select)), terms].slice(-MAX_TARGET_ENTRIES)
  return { ...target, scopes, hold: lift(target.hold, terms) }
}

/**
 * Records a rolled-back plan in `target`, which says what image the hosts should run. Pass the target from before the
 * rollout.
 */
export function rolledBack(target: Target | null, terms: Terms): Target | null {
  if (target === null || terms.select === null) return target
  const { generation, plan, image } = terms
  const undone = [...target.undone.filter(each => each.image !== image), { generation, plan, image }]
  return { ...target, undone: undone.slice(-MAX_TARGET_ENTRIES), hold: lift(target.hold, terms) }
}

export function held(
  target: Target | null,
  cause: Hold['cause'],
  { generation, image, reversible }: Pick<Terms, 'generation' | 'image' | 'reversible'>,
): Target | null {
  if (target === null) return null
  const irreversible = [...new Set([...(target.hold?.irreversible ?? []), ...(reversible ? [] : [image])])]
  return { ...target, hold: { cause, generation, lifted: [], irreversible: irreversible.slice(-MAX_TARGET_ENTRIES) } }
}

/**
 * Marks the app's running local rollout, if any, as done, so that the next plan can start. A local rollout does not
 * wait for offline nodes: its image becomes the target, and those nodes catch up when they return.
 */
export function settled<T extends App>(app: T): T {
  if (!app.local || app.terms === null || (app.phase !== 'rolling' && app.phase !== 'soaking')) return app
  return { ...app, phase: 'done', soakUntil: 0 as Millis, target: completed(app.target, app.terms) }
}
