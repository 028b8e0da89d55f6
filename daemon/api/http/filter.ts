import type { Route, RouteName } from '../../../protocol/index.ts'

/** Restricts what a caller sees. Throws to refuse a route, or returns a function that redacts its responses. */
export type ResponseFilter = (name: RouteName) => (value: unknown) => unknown

type Update = (update: unknown) => Promise<void>
type PlainHandler = (received: unknown, signal: AbortSignal) => unknown
type StreamHandler = (received: unknown, update: Update, signal: AbortSignal) => Promise<unknown>

/** Wraps a route's handler so that its result and every stream update pass through `show`. */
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
