import { useEffect, useState } from 'preact/hooks'
import type { MembersChange } from '../../../../protocol/index.ts'
import { createFleetReader, type Fleet, NOBODY } from './fleet.ts'

/** Milliseconds before reopening a stream that the daemon refused. */
const RETRY = 3_000
/** The daemon's time limits for answering a poll, the first request for a long list, and a submitted document. */
const WAIT_SECONDS = { poll: 5, first: 120, send: 10 }
/** Milliseconds before retrying a failed one-off request. */
const ONCE_MORE = 30_000
/**
 * A request is aborted this many milliseconds after the daemon's time limit has passed. Otherwise it would hang on a
 * dead SSH tunnel, which reports no error.
 */
const SILENCE = 10_000

export type Connection = 'connecting' | 'live' | 'lost'

/**
 * Follows an event stream until `stop` is called, and calls `open` each time it connects. The stream is closed while
 * the tab is hidden, because a browser allows only six connections per server.
 */
export function follow<U>(
  path: string,
  on: { open(): void; update(update: U): void; lost(): void; problem?(detail: string): void },
): () => void {
  let source: EventSource | undefined
  let retry: ReturnType<typeof setTimeout> | undefined
  const close = (): void => {
    clearTimeout(retry)
    source?.close()
    source = undefined
  }
  const connect = (): void => {
    close()
    const mine = new EventSource(path)
    source = mine
    mine.addEventListener('open', () => on.open())
    mine.addEventListener('update', event => on.update(JSON.parse((event as MessageEvent<string>).data) as U))
    mine.addEventListener('problem', event => {
      on.problem?.((JSON.parse((event as MessageEvent<string>).data) as { detail: string }).detail)
      close()
      retry = setTimeout(connect, RETRY)
    })
    mine.addEventListener('error', () => {
      on.lost()
      // EventSource reconnects after a network error, but not after an HTTP error.
      if (mine.readyState === EventSource.CLOSED && mine === source) retry = setTimeout(connect, RETRY)
    })
  }
  const onVisibilityChange = (): void => {
    if (document.hidden) close()
    else if (source === undefined) connect()
  }
  document.addEventListener('visibilitychange', onVisibilityChange)
  onVisibilityChange()
  return () => {
    document.removeEventListener('visibilitychange', onVisibilityChange)
    close()
  }
}

/** Subscribes to the member list, and returns it with the state of the connection. */
export function useFleet(): { fleet: Fleet; connection: Connection } {
  const [fleet, setFleet] = useState<Fleet>(NOBODY)
  const [connection, setConnection] = useState<Connection>('connecting')
  useEffect(() => {
    let read = createFleetReader()
    return follow<MembersChange>('v1/members/watch', {
      open() {
        read = createFleetReader()
        setConnection('live')
      },
      update(change) {
        const next = read(change)
        if (next !== undefined) setFleet(next)
      },
      lost: () => setConnection('lost'),
    })
  }, [])
  return { fleet, connection }
}

export type RequestState<T> =
  | { readonly state: 'asking' }
  | { readonly state: 'answered'; readonly value: T }
  | { readonly state: 'refused'; readonly reason: string }

/**
 * Fetches `path` once, or polls it while the tab is visible. For a long append-only result, `grown` says how to request
 * and merge only the new part.
 */
export function useAnswer<T>(
  path: string,
  everyMs?: number,
  grown?: { readonly rest: (known: T) => string; readonly join: (known: T, more: T) => T },
): RequestState<T> {
  const [answer, setAnswer] = useState<RequestState<T>>({ state: 'asking' })
  useEffect(() => {
    setAnswer({ state: 'asking' })
    const gone = new AbortController()
    let timer: ReturnType<typeof setTimeout> | undefined
    let known: T | undefined
    const ask = async (): Promise<void> => {
      let isRefused = document.hidden
      if (!document.hidden) {
        const asked = known === undefined || grown === undefined ? path : path + grown.rest(known)
        // Allow more time for the first request of an append-only list, because that response may be large.
        const isFirst = grown !== undefined && known === undefined
        const waitSeconds =
          everyMs === undefined
            ? undefined
            : isFirst
              ? WAIT_SECONDS.first
              : Math.max(WAIT_SECONDS.poll, everyMs / 1_000)
        const next = await askOnce<T>(asked, gone.signal, waitSeconds)
        if (gone.signal.aborted) return
        isRefused = next.state === 'refused'
        if (next.state !== 'answered') setAnswer(next)
        else {
          known = known === undefined || grown === undefined ? next.value : grown.join(known, next.value)
          setAnswer({ state: 'answered', value: known })
        }
      }
      if (everyMs !== undefined) timer = setTimeout(ask, everyMs)
      else if (isRefused) timer = setTimeout(ask, ONCE_MORE)
    }
    void ask()
    return () => {
      gone.abort()
      clearTimeout(timer)
    }
  }, [path, everyMs])
  return answer
}

/** Sends one GET request. `waitSeconds` limits how long the daemon may take; undefined means no limit. */
async function askOnce<T>(path: string, gone: AbortSignal, waitSeconds: number | undefined): Promise<RequestState<T>> {
  try {
    const limited = waitSeconds === undefined ? [] : [AbortSignal.timeout(waitSeconds * 1_000 + SILENCE)]
    const headers: HeadersInit = waitSeconds === undefined ? {} : { prefer: `wait=${waitSeconds}` }
    const response = await fetch(path, { signal: AbortSignal.any([gone, ...limited]), headers })
    const body = (await response.json()) as T & { detail?: string }
    if (response.ok) return { state: 'answered', value: body }
    return { state: 'refused', reason: body.detail ?? `status ${response.status}` }
  } catch {
    return { state: 'refused', reason: 'the daemon is not responding' }
  }
}

/** Posts `body`. Returns the error message, or undefined on success. */
export async function send(path: string, body: unknown): Promise<string | undefined> {
  try {
    const headers = { 'content-type': 'application/json', prefer: `wait=${WAIT_SECONDS.send}` }
    const response = await fetch(path, { method: 'POST', headers, body: JSON.stringify(body) })
    if (response.ok) return undefined
    return ((await response.json()) as { detail?: string }).detail ?? `status ${response.status}`
  } catch {
    return 'the daemon is not responding'
  }
}

/** The current time, updated every second. */
export function useNow(): number {
  const [now, setNow] = useState(Date.now)
  useEffect(() => {
    const timer = setInterval(() => setNow(Date.now()), 1_000)
    return () => clearInterval(timer)
  }, [])
  return now
}
