import { preDeployOf } from '../apps/runs.ts'
import { capabilitiesOfLedger } from '../formats.ts'
import { appsOf, asAppLedger } from '../state/read.ts'
import type { LedgerValue } from '../state/value.ts'
import { permitsByApp } from './batch.ts'

/** Serializes the fields that decide whether hosts may update, and to what. Changes to them are gossiped at once. */
const stagesIn = (value: LedgerValue): string =>
  JSON.stringify([
    [value.epoch, value.successors, value.generation, value.fenced.length],
    appsOf(value).map(app => [app.phase, app.wave, app.assignment, preDeployOf(app)]),
    asAppLedger(value).stacks?.map(({ steps }) => steps.map(({ state }) => state)),
  ])

const SPACING_MS = { perPermit: 300, most: 8_000 }
/** Once this fraction of an app's permits has been released, the ledger is gossiped at once to wake waiting hosts. */
const FREED_SHARE = 1 / 4
/**
 * Once this many permit grants and releases are waiting to be gossiped, the delay drops to a third. A single message
 * with the newest ledger value covers them all.
 */
const MANY_CHANGES = 48

/** Returns the longest delay before a write is gossiped, given the number of permits held. */
export const gossipSpacingMs = (permits: number): number =>
  Math.min(SPACING_MS.most, SPACING_MS.perPermit * Math.max(0, permits - 1))

/**
 * Returns each active rollout's permit budget. Gossip is less urgent for a rollout that is far below its budget,
 * because none of its hosts is waiting for a free permit.
 */
const budgetsIn = (value: LedgerValue): Map<string, number> =>
  new Map(
    appsOf(value)
      .filter(({ phase, local }) => !local && (phase === 'rolling' || phase === 'reversing'))
      .map(({ layer, budget }) => [layer, Math.min(budget.hosts, budget.perZone ?? budget.hosts)]),
  )

/**
 * Returns the interval between gossip messages about a ledger's new values. It depends on the largest permit count or
 * disruption budget of any app.
 */
export const spacingOf = (value: LedgerValue): number =>
  gossipSpacingMs(Math.max(0, ...permitsByApp(value.permits).values(), ...budgetsIn(value).values()))

/** Returns how long after gossiping `last` a voter waits to gossip `value`, which covers all writes in between. */
export function gossipDelayMs(last: LedgerValue, value: LedgerValue): number {
  if (!capabilitiesOfLedger(value).batches || stagesIn(last) !== stagesIn(value)) return 0
  const tokens = new Set(value.permits.map(({ token }) => token))
  const [held, freed] = [permitsByApp(value.permits), last.permits.filter(({ token }) => !tokens.has(token))]
  // Count the permits that were both granted and released since `last` was gossiped. They appear in neither value, so
  // their apps are not known.
  const unseen = last.permits.length + value.nextToken - last.nextToken - tokens.size - freed.length
  const budgets = budgetsIn(value)
  const isMuch = ([app, count]: [string, number]): boolean =>
    count >= FREED_SHARE * Math.max(count + (held.get(app) ?? 0), budgets.get(app) ?? 0)
  const makesRoom = unseen > 0 || freed.some(({ app }) => app === undefined) || [...permitsByApp(freed)].some(isMuch)
  if (makesRoom) return 0
  return spacingOf(value) / (freed.length + value.nextToken - last.nextToken >= MANY_CHANGES ? 3 : 1)
}
