import type { RolloutHistory, RolloutStatusView } from '../../protocol/api/index.ts'
import { FleetError } from '../../protocol/errors.ts'
import type { Context } from '../context.ts'
import { assertNewestIsOf } from './legacy/one-rollout.ts'

/** Identifies the newest rollout of an app, or of the whole group if `app` is omitted. */
export interface RolloutRef {
  readonly group: string
  readonly app?: string | undefined
}

export const flagsFor = ({ group, app }: RolloutRef): string =>
  `--group ${group}${app === undefined ? '' : ` --app ${app}`}`

export const noRolloutYet = ({ group, app }: RolloutRef): string =>
  `group ${group} has had no rollout${app === undefined ? '' : ` of ${app}`} yet`

/** Fetches a rollout's status. Daemons on 0.1 and 0.2 ignore `app`, and return the group's only rollout. */
export const readRollout = ({ client }: Context, { group, app }: RolloutRef): Promise<RolloutStatusView> =>
  client.call('GET /v1/rollouts/:group', { params: { group }, query: { app } })

/** Like `readRollout`, but never returns another app's rollout. */
export async function findRollout(context: Context, ref: RolloutRef): Promise<RolloutStatusView> {
  const status = await readRollout(context, ref)
  if (ref.app !== undefined && status.app === undefined) await assertNewestIsOf(context, status, ref.app)
  return status
}

/**
 * Finds the rollout that an order such as pause applies to. Throws `bad-input` if several apps have rollouts and --app
 * was not given.
 */
export async function rolloutToOrder(context: Context, ref: RolloutRef): Promise<RolloutStatusView> {
  const status = await findRollout(context, ref)
  if (status.generation === 0) throw new FleetError('conflict', noRolloutYet(ref))
  if (ref.app !== undefined || status.otherActive === undefined) return status
  const apps = [status.app ?? [], status.otherActive].flat().sort()
  throw new FleetError('bad-input', `group ${ref.group} has rollouts of ${apps.join(', ')}; choose one with --app`)
}

/** Fetches the rollout history of a group, or of one of its apps. */
export async function readHistory({ client }: Context, { group, app }: RolloutRef): Promise<RolloutHistory> {
  const history = await client.call('GET /v1/rollouts/:group/history', { params: { group }, query: { app } })
  return { ...history, generations: history.generations.filter(({ layer }) => layer === (app ?? layer)) }
}

export const hasEnded = ({ phase }: RolloutStatusView): boolean =>
  phase === 'done' || phase === 'rolled-back' || phase === 'aborted'
