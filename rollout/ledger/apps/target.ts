import { isDeepStrictEqual } from 'node:util'
import type { Millis, Plan, Selector, Statement } from '../../../protocol/index.ts'
import type { App, Hold, Target, Terms } from '../state.ts'

// How the end of a rollout changes its app's target.

/** The length of each list in a target. The oldest entry is dropped first, and its hosts then keep what they run. */
export const MAX_TARGET_ENTRIES = 16

export const termsOf = ({ id, body }: Statement<Plan>): Terms => ({
  ...{ generation: body.generation, plan: id, image: body.image, select: body.select ?? null },
  ...{ force: body.force, reversible: body.reversible, isRestart: body.purpose === 'restart' },
  expires: body.coordination === 'local' ? body.notAfter : null,
})

/** Whether `later` is known to select every host that `earlier` does. */
const covers = (later: Selector | null, earlier: Selector | null): boolean =>
  later?.length === 0 || isDeepStrictEqual(later, earlier)

function lift(hold: Hold | null, { select }: Terms): Hold | null {
  if (hold === null || select === null) return hold
  return { ...hold, lifted: [...hold.lifted.filter(each => !covers(select, each)), select].slice(-MAX_TARGET_ENTRIES) }
}

/** A plan for the image that is the target already adds its hosts to those of the earlier ones. */
export function completed(target: Target | null, terms: Terms): Target {
  const { image, select, isRestart } = terms
  if (target?.image !== image || select?.length === 0) return { image, scopes: [terms], undone: [], hold: null }
  if (isRestart && select === null) return target
  const scopes = [...target.scopes.filter(each => !covers(select, each.select)), terms].slice(-MAX_TARGET_ENTRIES)
  return { ...target, scopes, hold: lift(target.hold, terms) }
}

/** `target` is the one from before the rollout. */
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
 * The app as the next plan sees it. A running local rollout counts as done, because it does not wait for offline
 * nodes: its image becomes the target, and they catch up when they return.
 */
export function settled<T extends App>(app: T): T {
  if (!app.local || app.terms === null || (app.phase !== 'rolling' && app.phase !== 'soaking')) return app
  return { ...app, phase: 'done', soakUntil: 0 as Millis, target: completed(app.target, app.terms) }
}
