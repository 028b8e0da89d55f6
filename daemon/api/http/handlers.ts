import type {
  DownloadName,
  KEYED_ROUTES,
  Received,
  Result,
  RouteName,
  StreamName,
  Update,
} from '../../../protocol/index.ts'

export type KeyedName = keyof typeof KEYED_ROUTES

/** Bytes that are ready to be sent. */
export interface Download {
  /** What a file of it is best called. */
  readonly name: string
  readonly size: number
  /** Gives all of them to `write`, one piece after the other. */
  send(write: (bytes: Uint8Array) => Promise<void>, signal: AbortSignal): Promise<void>
}

/**
 * Answers one route. `received` has passed the route's schemas, and `signal` aborts when the caller is gone. Awaiting a
 * stream's `update` waits until the caller has read what came before, which only a lossless stream needs to do.
 */
export type Handler<N extends RouteName> = N extends StreamName
  ? (received: Received<N>, update: (update: Update<N>) => Promise<void>, signal: AbortSignal) => Promise<Result<N>>
  : N extends DownloadName
    ? (received: Received<N>, signal: AbortSignal) => Promise<Download>
    : (received: Received<N>, signal: AbortSignal) => Result<N> | Promise<Result<N>>

export type Handlers<Names extends RouteName> = { readonly [N in Names]: Handler<N> }
