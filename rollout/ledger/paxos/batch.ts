import { LIMITS } from '../../../protocol/index.ts'
import { capabilitiesOfLedger } from '../formats.ts'
import { type LedgerAction, type LedgerValue, type Permit, UNHEALTHY } from '../state/value.ts'

// Batches hosts' requests into one ledger write: which requests go together, and how long a batch waits to fill.

/** Actions that are applied in order, in one write. Each is committed or refused independently. */
export interface Batch {
  readonly type: 'batch'
  readonly actions: readonly LedgerAction[]
}

export type Change = LedgerAction | Batch

export const actionsOf = (change: Change): readonly LedgerAction[] =>
  change.type === 'batch' ? change.actions : [change]

/**
 * The maximum number of actions in a batch. Applying a batch blocks each voter's event loop, and takes longer the more
 * permits are held.
 */
export const MAX_BATCH = 32

/**
 * Whether an action is a routine per-host request, which can be batched. A read (null) can be batched too: it is
 * answered with the value that the batch commits.
 */
export const isRoutine = (action: LedgerAction | null): boolean =>
  action === null || ['grant', 'release', 'already', UNHEALTHY].includes(action.type)

export interface Waiting {
  readonly action: LedgerAction | null
  /** The request was in a failed batch and may have caused the failure, so it is retried alone. */
  readonly isSuspect?: boolean
}

/**
 * Picks the waiting requests for the next write, given the last known value. Orders and other rare actions are written
 * first, one at a time. In a batch, permit releases come first, to free budget for the permit requests.
 */
export function nextWrite<T extends Waiting>(waiting: readonly T[], value: LedgerValue | undefined): T[] {
  if (!capabilitiesOfLedger(value).batches) return waiting.slice(0, 1)
  const alone = waiting.find(({ action, isSuspect }) => !isRoutine(action) || isSuspect === true)
  if (alone !== undefined) return [alone]
  const isGrant = ({ action }: T): boolean => action?.type === 'grant'
  const batch: T[] = []
  // Each permit request lists the unavailable hosts. Cap the lists' total length, so that the write fits in a message.
  let listed = 0
  for (const each of [...waiting.filter(each => !isGrant(each)), ...waiting.filter(isGrant)]) {
    if (each.action?.type === 'grant')
      for (const { apps } of each.action.unavailable) listed += 1 + (apps?.length ?? 0) / 4
    if (batch.length === MAX_BATCH || (batch.length > 0 && listed > LIMITS.roster / 2)) break
    batch.push(each)
  }
  return batch
}

/** Combines requests into one change: a batch, a single action, or null if all are reads. */
export function changeFor(requests: readonly Waiting[]): Change | null {
  const actions = requests.flatMap(({ action }) => action ?? [])
  return actions.length > 1 ? { type: 'batch', actions } : (actions[0] ?? null)
}

const LINGER_MS = { perPermit: 60, most: 1_200 }
/**
 * A batch stops waiting for more requests once it has this many per held permit: for example, 10 requests while 30
 * permits are held.
 */
const FULL_SHARE = 1 / 3

/** Counts the held permits per app. Whole-host permits, such as drains, are not counted. */
export function permitsByApp(permits: readonly Permit[]): Map<string, number> {
  const counts = new Map<string, number>()
  for (const { app } of permits) if (app !== undefined) counts.set(app, (counts.get(app) ?? 0) + 1)
  return counts
}

/**
 * Looks at the apps for which this write requests or releases a permit, and returns the fewest permits that any of them
 * has in `counted`. If there is no such app, returns the most permits that any app has.
 */
function permitsBeside(write: readonly Waiting[], { permits }: LedgerValue, counted = permits): number {
  const counts = permitsByApp(counted)
  const apps = write.flatMap(({ action }) => {
    if (action?.type === 'grant') return [action.app]
    return action?.type === 'release' ? [permits.find(({ token }) => token === action.token)?.app] : []
  })
  return Math.min(Math.max(0, ...counts.values()), ...apps.map(app => counts.get(app ?? '') ?? 0))
}

/**
 * Returns how long a batch's oldest request waits for more requests. The wait grows with the number of permits held for
 * the app, because a delay matters less when many hosts update at once. There is no wait if at most three permits are
 * held, or if more requests are queued than fit in this write.
 */
export function lingerMs(write: readonly Waiting[], waiting: number, value: LedgerValue | undefined): number {
  const permits = capabilitiesOfLedger(value).batches ? permitsBeside(write, value!) : 0
  const isFull = write.length < waiting || write.length >= Math.min(MAX_BATCH, FULL_SHARE * permits)
  const mayWait = write.every(({ action, isSuspect }) => isRoutine(action) && isSuspect !== true)
  return mayWait && !isFull ? Math.min(LINGER_MS.most, LINGER_MS.perPermit * permits) : 0
}

/**
 * When an app holds more permits than this, a write may be sent to only a majority of the voters. More writes will
 * follow, and bring the other voters up to date.
 */
const THRIFTY_PERMITS = 3
/** Every Nth write goes to all voters. This also reveals which majority currently answers fastest. */
const FULL_WRITE_EVERY = 8

/**
 * Whether a write, or a read if `change` is null, may be sent to only a majority of the voters. Each write carries the
 * whole value, so a voter can safely miss writes. Operators' commands and the last writes of a rollout are sent to all
 * voters.
 */
export function isThrifty(change: Change | null, from: LedgerValue, to: LedgerValue, round: number): boolean {
  const actions = change === null ? [] : actionsOf(change)
  const write = actions.map(action => ({ action }))
  return (
    round % FULL_WRITE_EVERY !== 0 &&
    actions.every(isRoutine) &&
    permitsBeside(write, from, to.permits) > THRIFTY_PERMITS
  )
}
