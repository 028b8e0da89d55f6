import { Agent, get } from 'node:http'
import { json } from 'node:stream/consumers'
import { setTimeout as sleep } from 'node:timers/promises'
import type { DnsResponse } from '../../../protocol/api/index.ts'
import { setRecent } from '../../../protocol/index.ts'
import { addressedTo, cacheKeyOf, failure, hasAnswers, hasQuestion, type Query, RCODE } from './messages.ts'

/** How long a response is cached, so that a repeated query reaches the daemon at most ten times a second. */
const FRESH_MS = 100
/** How long to wait for the daemon's answer when a cached response exists (`known`) and when none does (`unknown`). */
const PATIENCE_MS = { known: 500, unknown: 4_000 }
/**
 * A name that was looked up within `BUSY_MS` probably belongs to a proxy, whose requests pile up while it waits. It gets
 * the cached response after `BUSY_PATIENCE_MS`, and the daemon's answer serves the next query.
 */
const BUSY_MS = 1_000
const BUSY_PATIENCE_MS = 40
/**
 * How long a request for a cached name may take. It outlasts the queries that wait for it, or a busy daemon's answers
 * would all be dropped, and a proxy would keep getting instances that have stopped.
 */
const REFRESH_TIMEOUT_MS = 10_000
const RETRY_MS = 100
const MAX_RESPONSES = 2_000
const MAX_CONNECTIONS = 4
/** The size of the largest DNS query that the daemon accepts. */
const MAX_QUERY_BYTES = 1024

export type AskDaemon = (query: Query, signal: AbortSignal) => Promise<DnsResponse>

/** Answers queries for names under `fleet.`. While the daemon is down, serves stale cached responses (RFC 8767). */
export class FleetNames {
  private readonly responses = new Map<string, { readonly at: number; readonly response: Buffer }>()
  private readonly refreshing = new Map<string, Promise<unknown>>()

  constructor(private readonly ask: AskDaemon) {}

  /** Answers a query from the cache or by asking the daemon. Never rejects. */
  async answer(query: Query): Promise<Buffer> {
    if (query.packet.byteLength > MAX_QUERY_BYTES) return failure(query, RCODE.refused)
    const key = cacheKeyOf(query)
    const last = this.responses.get(key)
    if (last === undefined) {
      const response = await this.first(query)
      return response === undefined ? failure(query, RCODE.failed) : addressedTo(query, this.keep(key, response))
    }
    const age = performance.now() - last.at
    if (age < FRESH_MS) return addressedTo(query, last.response)
    const patience = sleep(age < BUSY_MS ? BUSY_PATIENCE_MS : PATIENCE_MS.known)
    const answer = await Promise.race([this.refreshOnce(key, query), patience])
    return addressedTo(query, answer ?? this.keep(key, (this.responses.get(key) ?? last).response))
  }

  private keep(key: string, response: Buffer): Buffer {
    // Do not cache the error for a malformed query, because valid queries may have the same cache key.
    if (hasQuestion(response)) setRecent(this.responses, key, { at: performance.now(), response }, MAX_RESPONSES)
    return response
  }

  /** Sends an uncached query to the daemon, retrying for a while in case the daemon is restarting. */
  private async first(query: Query): Promise<Buffer | undefined> {
    for (const signal = AbortSignal.timeout(PATIENCE_MS.unknown); !signal.aborted; await sleep(RETRY_MS)) {
      const result = await this.ask(query, signal).catch(() => undefined)
      if (result !== undefined) return bytesOf(result)
    }
    return undefined
  }

  /** Like `refresh`, but only waits if the name is being refreshed already, so that requests cannot pile up. */
  private refreshOnce(key: string, query: Query): Promise<Buffer | undefined> {
    const earlier = this.refreshing.get(key)
    if (earlier !== undefined) return earlier.then(() => undefined)
    const refreshed = this.refresh(key, query).finally(() => this.refreshing.delete(key))
    this.refreshing.set(key, refreshed)
    return refreshed
  }

  /** Returns undefined if the cached response is the better one. */
  private async refresh(key: string, query: Query): Promise<Buffer | undefined> {
    const result = await this.ask(query, AbortSignal.timeout(REFRESH_TIMEOUT_MS)).catch(() => undefined)
    if (result === undefined) return undefined
    const response = bytesOf(result)
    return result.starting && !hasAnswers(response) ? undefined : this.keep(key, response)
  }
}

const bytesOf = ({ response }: DnsResponse): Buffer => Buffer.from(response, 'base64url')

/**
 * Queries the daemon over its API socket, which needs no configuration and, unlike a port, cannot be taken by an app.
 */
export function daemonAt(socketPath: string): AskDaemon {
  const request = requester<DnsResponse>(socketPath)
  return ({ packet, transport }, signal) =>
    request(`/v1/dns?transport=${transport}&query=${packet.toString('base64url')}`, signal)
}

export function requester<T>(socketPath: string): (path: string, signal: AbortSignal) => Promise<T> {
  const agent = new Agent({ keepAlive: true, maxSockets: MAX_CONNECTIONS })
  return (path, signal) =>
    new Promise((resolve, reject) => {
      get({ socketPath, path, agent, signal }, response => {
        if (response.statusCode === 200) return resolve(json(response) as Promise<T>)
        response.resume()
        reject(new Error(`fleetd answered a DNS lookup with HTTP status ${response.statusCode}`))
      }).on('error', reject)
    })
}
