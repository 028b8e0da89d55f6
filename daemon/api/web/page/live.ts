import { useEffect, useState } from 'preact/hooks'
import { eventsOf } from '../../../../protocol/api/server-events.ts'
import type { MembersChange, Problem } from '../../../../protocol/index.ts'
import { createFleetReader, type Fleet, NOBODY } from './fleet.ts'
import { authorization } from './token.ts'

/** Milliseconds before reopening a stream that has ended. */
const RETRY = 3_000
/** The daemon's time limits for answering a poll, the first request for a long list, and a submitted document. */
const WAIT_SECONDS = { poll: 5, first: 120, send: 10 }
/** Milliseconds before retrying a failed one-off request, or a poll that the daemon does not offer to this user. */
const ONCE_MORE = 30_000
/** A poll that was slow waits this many times as long as it took, up to `mostMs`, so that a large fleet is asked less. */
const SLOW_POLL = { factor: 5, mostMs: 30_000 }
const NOT_RESPONDING = 'the server of this page is not responding; if that was "fleetctl ui", start it again'
/**
 * A request is aborted this many milliseconds after the daemon's time limit has passed. Otherwise it would hang on a
 * dead SSH tunnel, which reports no error.
 */
const SILENCE = 10_000

export type Connection = 'connecting' | 'live' | 'lost'

interface Follower<U> {
  open(): void
  update(update: U): void
  /** The stream has ended, and will be opened again. `problem` is the server's explanation, if it gave one. */
  lost(problem: string | undefined): void
}

/**
 * Follows an event stream until `stop` is called, and calls `open` each time it connects. The stream is closed while
 * the tab is hidden, because a browser allows only six connections per server.
 */
export function follow<U>(path: string, on: Follower<U>): () => void {
  let current: AbortController | undefined
  let retry: ReturnType<typeof setTimeout> | undefined
  const close = (): void => {
    clearTimeout(retry)
    current?.abort()
  }
  const connect = async (): Promise<void> => {
    close()
    if (document.hidden) return
    current = new AbortController()
    const { signal } = current
    const problem = await readStream(path, signal, on).catch(() => undefined)
    if (signal.aborted) return
    on.lost(problem)
    retry = setTimeout(connect, RETRY)
  }
  document.addEventListener('visibilitychange', connect)
  void connect()
  return () => {
    document.removeEventListener('visibilitychange', connect)
    close()
  }
}

/** Reads a stream to its end, and returns the problem that ended it. EventSource cannot send a token in a header. */
async function readStream<U>(path: string, signal: AbortSignal, on: Follower<U>): Promise<string | undefined> {
  const response = await fetch(path, { signal, headers: authorization() })
  if (!response.ok) return ((await response.json()) as Problem).detail
  on.open()
  for await (const { event, data } of eventsOf(chunksOf(response.body!))) {
    if (event === 'problem') return (JSON.parse(data) as Problem).detail
    if (event === 'update') on.update(JSON.parse(data) as U)
  }
  return undefined
}

/** Safari cannot iterate over a stream. */
async function* chunksOf(stream: ReadableStream<Uint8Array>): AsyncGenerator<Uint8Array> {
  const reader = stream.getReader()
  for (let read = await reader.read(); !read.done; read = await reader.read()) yield read.value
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
      },
      update(change) {
        setConnection('live')
        const next = read(change)
        if (next !== undefined) setFleet(next)
      },
      lost: () => setConnection('lost'),
    })
  }, [])
  return { fleet, connection }
}

export type Reply<T> =
  | { readonly state: 'answered'; readonly value: T }
  /** `code` is undefined if the server did not answer. */
  | { readonly state: 'refused'; readonly reason: string; readonly code?: Problem['code'] }
export type RequestState<T> = { readonly state: 'asking' } | Reply<T>

const ASKING = { state: 'asking' } as const

export const valueIn = <T>(answer: RequestState<T>): T | undefined =>
  answer.state === 'answered' ? answer.value : undefined

interface AnswerOptions<T> {
  /** For a long append-only result: how to request and merge only the new part. */
  readonly grown?: { readonly rest: (known: T) => string; readonly join: (known: T, more: T) => T }
  /** When this changes, the path is fetched at once. The last answer stays until the new one arrives. */
  readonly refreshOn?: unknown
}

/** Fetches `path` once, or polls it while the tab is visible. Without a path, it never has an answer. */
export function useAnswer<T>(
  path: string | undefined,
  everyMs?: number,
  options: AnswerOptions<T> = {},
): RequestState<T> {
  const { grown, refreshOn } = options
  const [last, setLast] = useState<{ readonly path: string; readonly reply: Reply<T> }>()
  useEffect(() => {
    if (path === undefined) return
    const gone = new AbortController()
    let timer: ReturnType<typeof setTimeout> | undefined
    let known: T | undefined
    const ask = async (): Promise<void> => {
      if (document.hidden)
        return document.addEventListener('visibilitychange', ask, { once: true, signal: gone.signal })
      const asked = known === undefined || grown === undefined ? path : path + grown.rest(known)
      // Allow more time for the first request of an append-only list, because that response may be large.
      const least = grown !== undefined && known === undefined ? WAIT_SECONDS.first : WAIT_SECONDS.poll
      const start = performance.now()
      let reply = await request<T>(asked, everyMs && Math.max(least, everyMs / 1_000), { signal: gone.signal })
      if (gone.signal.aborted) return
      if (reply.state === 'answered') {
        known = known === undefined || grown === undefined ? reply.value : grown.join(known, reply.value)
        reply = { state: 'answered', value: known }
      }
      setLast({ path, reply })
      const delay = delayAfter(reply, everyMs, performance.now() - start)
      if (delay !== undefined) timer = setTimeout(ask, delay)
    }
    void ask()
    return () => {
      gone.abort()
      clearTimeout(timer)
    }
  }, [path, everyMs, refreshOn])
  return last !== undefined && last.path === path ? last.reply : ASKING
}

function delayAfter(reply: Reply<unknown>, everyMs: number | undefined, tookMs: number): number | undefined {
  if (reply.state === 'answered')
    return everyMs && Math.max(everyMs, Math.min(tookMs * SLOW_POLL.factor, SLOW_POLL.mostMs))
  return everyMs === undefined || reply.code === 'not-found' || reply.code === 'unauthorized' ? ONCE_MORE : everyMs
}

/** Sends one request. `waitSeconds` limits how long the daemon may take; undefined means no limit. */
async function request<T>(
  path: string,
  waitSeconds: number | undefined,
  { signal, body }: { readonly signal?: AbortSignal; readonly body?: unknown },
): Promise<Reply<T>> {
  try {
    const limit = waitSeconds === undefined ? [] : [AbortSignal.timeout(waitSeconds * 1_000 + SILENCE)]
    const headers = {
      ...authorization(),
      ...(waitSeconds !== undefined && { prefer: `wait=${waitSeconds}` }),
      ...(body !== undefined && { 'content-type': 'application/json' }),
    }
    const posted = body !== undefined && { method: 'POST', body: JSON.stringify(body) }
    const response = await fetch(path, { signal: AbortSignal.any([signal ?? [], limit].flat()), headers, ...posted })
    const value: unknown = await response.json()
    if (response.ok) return { state: 'answered', value: value as T }
    const { detail = `status ${response.status}`, code } = value as Problem
    return { state: 'refused', reason: detail, code }
  } catch {
    return { state: 'refused', reason: NOT_RESPONDING }
  }
}

export const send = <T>(path: string, body: unknown): Promise<Reply<T>> => request(path, WAIT_SECONDS.send, { body })

/** The current time, updated every second. */
export function useNow(): number {
  const [now, setNow] = useState(Date.now)
  useEffect(() => {
    const timer = setInterval(() => setNow(Date.now()), 1_000)
    return () => clearInterval(timer)
  }, [])
  return now
}
