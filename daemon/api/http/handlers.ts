import type {
  DownloadName,
  Readiness,
  Received,
  Result,
  RouteName,
  StreamName,
  Update,
} from '../../../protocol/index.ts'

/** A binary response. */
export interface Download {
  /** The suggested file name. */
  readonly name: string
  /** Undefined if it is not known in advance. */
  readonly size: number | undefined
  /** Passes the content to `write`, in order. */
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

/** A handler for every route, and the readiness probe. */
export type ApiHandlers = Handlers<RouteName> & { readonly 'GET /readyz': () => Readiness }
