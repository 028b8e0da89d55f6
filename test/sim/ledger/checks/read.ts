import type { Digest, Placement, Plan, RolloutPhase } from '../../../../protocol/index.ts'
import type { App, LedgerValue } from '../../../../rollout/index.ts'
import type { Progress } from '../../../../rollout/ledger/state/state.ts'
import type { Host, Rollout, World } from '../types.ts'

// Reads ledger fields directly, in the legacy or the per-app format. The checks cannot use the production reader,
// because they also test how that reader converts legacy values.

export type { Rollout }

export const hasApps = (value: LedgerValue): value is Extract<LedgerValue, { format: 3 }> => 'apps' in value

export const appOf = (value: LedgerValue, name: string): App | undefined =>
  hasApps(value) ? value.apps.find(({ layer }) => layer === name) : undefined

/** The newest rollout of each app or, in the old format, of the group. */
export function rolloutsOf(value: LedgerValue): readonly Rollout[] {
  if (hasApps(value)) return value.apps.filter(({ plan }) => plan !== null)
  return value.plan === null ? [] : [{ ...value, layer: value.history.at(-1)!.layer }]
}

export const rolloutOf = (value: LedgerValue, name: string): Rollout | undefined =>
  rolloutsOf(value).find(({ layer }) => layer === name)

export const isActive = (rollout: Rollout | undefined): boolean =>
  rollout !== undefined && !['done', 'rolled-back', 'aborted'].includes(rollout.phase)

/** Whether a rollout is a step of a stack deploy whose turn has not come. */
export const isWaiting = (value: LedgerValue, { generation }: Rollout): boolean =>
  hasApps(value) && value.stacks?.some(({ first, steps }) => steps[generation - first]?.state === 'waiting') === true

/** Returns the plans that have started for an app, each with its latest phase. */
export function historyOf(value: LedgerValue, name: string): { plan: Digest; phase: RolloutPhase }[] {
  const holder = hasApps(value) ? appOf(value, name) : value
  if (holder === undefined) return []
  return [...holder.history]
    .filter(({ layer }) => layer === name)
    .map(({ plan, end }) => ({ plan, phase: end?.phase ?? holder.phase }))
}

export const storedTarget = (value: LedgerValue, name: string): Digest | null =>
  (hasApps(value) ? appOf(value, name)?.target?.image : value.targets[name]) ?? null

export const isSet = (bits: ArrayLike<number>, index: number): boolean =>
  ((bits[index >> 3] ?? 0) & (1 << (index & 7))) !== 0

export function isPastFailureLimit({ failed }: Progress, { roster, canary, maxFailed }: Plan): boolean {
  const indexes = [...roster.keys()].filter(index => isSet(failed, index))
  return indexes.length >= maxFailed || indexes.some(index => index < canary)
}

export const fits = (placement: Placement | null | undefined, { member }: Host): boolean =>
  placement?.tags.every(([, disk]) => disk === member.disk) !== false

/** Whether the placement of an app or a plan includes this host. */
export const includes = (placed: App | Plan | undefined, host: Host): boolean =>
  placed?.assignment?.includes(host.node) ?? fits(placed?.placement, host)

/** Whether an app is placed on the host, or will be when the app's rollout is done. */
export function isCapacity(world: World, value: LedgerValue, name: string, host: Host): boolean {
  const app = appOf(value, name)
  if (app === undefined || includes(app, host)) return true
  const isForward = ['canary', 'rolling', 'soaking'].includes(app.resumeTo ?? app.phase)
  const plan = world.plan(app.plan)?.body
  return isForward && plan?.placement !== undefined && plan.roster.includes(host.node)
}
