import { LIMITS } from '../../protocol/index.ts'
import { isPerApp, type LedgerAction, type LedgerValue, type Permit } from './value.ts'

// How many hosts' requests share one write, and how long they wait for each other.

/** Actions that are applied in order, in one write. Each is committed or refused by itself. */
export interface Batch {
  readonly type: 'batch'
  readonly actions: readonly LedgerAction[]
}

export type Change = LedgerAction | Batch

export const actionsOf = (change: Change): readonly LedgerAction[] =>
  change.type === 'batch' ? change.actions : [change]

/** Every voter applies a batch without yielding, in a time that grows with the permits. */
export const MAX_BATCH = 32

/** What every host of a rollout asks of a voter. Null is a read, which any later commit answers. */
export const isRoutine = (action: LedgerAction | null): boolean =>
  action === null || ['grant', 'release', 'already', 'unwell'].includes(action.type)

/** Voters of 0.1 and 0.2 would store a batch unchecked. A ledger that keeps its state per app has none. */
export const takesBatches = (value: LedgerValue | undefined): boolean => value !== undefined && isPerApp(value)

export interface Waiting {
  readonly action: LedgerAction | null
  /** It was in a batch that failed, which may have been its fault. */
  readonly isSuspect?: boolean
}

/**
 * The waiting requests that go into the next write, given the last known value. Orders and other rare actions go first
 * and alone. In a batch, releases come before the requests that they make room for.
 */
export function nextWrite<T extends Waiting>(waiting: readonly T[], value: LedgerValue | undefined): T[] {
  if (!takesBatches(value)) return waiting.slice(0, 1)
  const alone = waiting.find(({ action, isSuspect }) => !isRoutine(action) || isSuspect === true)
  if (alone !== undefined) return [alone]
  const isGrant = ({ action }: T): boolean => action?.type === 'grant'
  const batch: T[] = []
  // Each request for a permit lists the hosts that are down, and the write must fit in one message.
  let listed = 0
  for (const each of [...waiting.filter(each => !isGrant(each)), ...waiting.filter(isGrant)]) {
    if (each.action?.type === 'grant')
      for (const { apps } of each.action.unavailable) listed += 1 + (apps?.length ?? 0) / 4
    if (batch.length === MAX_BATCH || (batch.length > 0 && listed > LIMITS.roster / 2)) break
    batch.push(each)
  }
  return batch
}

/** What to propose for the requests of one write. */
export function changeFor(requests: readonly Waiting[]): Change | null {
  const actions = requests.flatMap(({ action }) => action ?? [])
  return actions.length > 1 ? { type: 'batch', actions } : (actions[0] ?? null)
}

const LINGER_MS = { perPermit: 60, most: 1_200 }
/** A write is worth making once it has this many requests for each permit that is held. */
const FULL_SHARE = 1 / 3

/** How many permits each app's hosts hold. Those for a whole host, such as drains, are left out. */
export function permitsByApp(permits: readonly Permit[]): Map<string, number> {
  const counts = new Map<string, number>()
  for (const { app } of permits) if (app !== undefined) counts.set(app, (counts.get(app) ?? 0) + 1)
  return counts
}

/**
 * The permits in `counted` of the least busy app that asks for one or releases one. Without such a request, of the busiest
 * app.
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
 * How long the oldest request of a write waits for more. The more of an app's hosts are at work, the less one of them
 * matters, so that grows with its permits. Up to three permits cause no wait, and a backlog is worked off at once.
 */
export function lingerMs(write: readonly Waiting[], waiting: number, value: LedgerValue | undefined): number {
  const permits = takesBatches(value) ? permitsBeside(write, value!) : 0
  const isFull = write.length < waiting || write.length >= Math.min(MAX_BATCH, FULL_SHARE * permits)
  const mayWait = write.every(({ action, isSuspect }) => isRoutine(action) && isSuspect !== true)
  return mayWait && !isFull ? Math.min(LINGER_MS.most, LINGER_MS.perPermit * permits) : 0
}

/** An app with more permits than this has further writes coming, which bring every voter up to date. */
const THRIFTY_PERMITS = 3
/** One write in so many goes to all voters, which also finds out whether others now answer sooner. */
const FULL_WRITE_EVERY = 8

/**
 * Whether a write, or a read if `change` is null, may go to just a majority of the voters. Each write carries the whole
 * value, so a voter can miss any of them. Orders and the last writes of a rollout go to all.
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
