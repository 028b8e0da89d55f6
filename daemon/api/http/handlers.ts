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
  /** The size in bytes, or undefined if it is not known in advance. */
  readonly size: number | undefined
  /** Passes the content to `write`, in order. */
  send(write: (bytes: Uint8Array) => Promise<void>, signal: AbortSignal): Promise<void>
}

/**
 * Handles one route. `received` is the validated request, and `signal` aborts when the caller disconnects. A stream
 * handler that must not lose updates should await `update`, which resolves once the caller has read the earlier
 * updates.
 */
export type Handler<N extends RouteName> = N extends StreamName
  ? (received: Received<N>, update: (update: Update<N>) => Promise<void>, signal: AbortSignal) => Promise<Result<N>>
  : N extends DownloadName
    ? (received: Received<N>, signal: AbortSignal) => Promise<Download>
    : (received: Received<N>, signal: AbortSignal) => Result<N> | Promise<Result<N>>

export type Handlers<Names extends RouteName> = { readonly [N in Names]: Handler<N> }

/** A handler for every route, and the readiness probe. */
export type ApiHandlers = Handlers<RouteName> & { readonly 'GET /readyz': () => Readiness }
