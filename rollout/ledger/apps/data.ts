import { isDeepStrictEqual } from 'node:util'
import { refuse } from '../rules/refusal.ts'
import type { ActionOf, AppLedger, Refusal } from '../state/value.ts'
import { stateOf, withState } from './app.ts'
import { lastCompleted } from './history.ts'

/** How many hosts with data the ledger lists for one app. The oldest are kept, since they decide what may start. */
export const MAX_DATA_HOSTS = 8

/** Stores which hosts have an app's data. placement/data.ts decides that, so older voters need no new rule. */
export function recordData(
  ledger: AppLedger,
  { app: layer, completed, from, to, pins }: ActionOf<'record-data'>,
): AppLedger | Refusal {
  const app = stateOf(ledger, layer)
  const isCurrent =
    app.target !== null &&
    lastCompleted(app) === completed &&
    isDeepStrictEqual(app.data ?? null, from) &&
    (pins === undefined || isDeepStrictEqual(app.placement, pins))
  if (!isCurrent)
    return refuse('stale', `cannot record the data of ${layer}: the app changed after the request was prepared`)
  const placement = pins === undefined ? app.placement : { ...pins, failover: null }
  return withState(ledger, { ...app, data: to, placement })
}
