import type { Route, RouteName } from '../../../protocol/index.ts'

/** Limits what a caller is sent. Throws to refuse a route, or returns what to apply to its result and its updates. */
export type ResponseFilter = (name: RouteName) => (value: unknown) => unknown

type Update = (update: unknown) => Promise<void>
type PlainHandler = (received: unknown, signal: AbortSignal) => unknown
type StreamHandler = (received: unknown, update: Update, signal: AbortSignal) => Promise<unknown>

/** A route's handler, with `show` applied to all that it sends. */
export function filtered(
  route: Route,
  handler: unknown,
  show: (value: unknown) => unknown,
): PlainHandler | StreamHandler {
  if (route.events === undefined)
    return async (received: unknown, signal: AbortSignal) => show(await (handler as PlainHandler)(received, signal))
  return async (received: unknown, update: Update, signal: AbortSignal) => {
    const result = await (handler as StreamHandler)(received, value => update(show(value)), signal)
    return result === undefined ? undefined : show(result)
  }
}
