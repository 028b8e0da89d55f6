import { setMaxListeners } from 'node:events'
import { join } from 'node:path'
import {
  FleetError,
  type LogTotals,
  type LogUpdate,
  type Millis,
  type NodeId,
  PRE_DEPLOY,
} from '../../../protocol/index.ts'
import { withDeadline } from '../../base/time-limit.ts'
import type { Network } from '../../network/index.ts'
import { defineRpc, message } from '../../network/rpc/define.ts'
import { type Driver, jobLogOf, LOG_FILE, withLog } from '../drivers/index.ts'
import type { LogHost, LogSelection } from './host-reader.ts'
import { mergeLogs } from './merge.ts'
import { type LogPage, MIN_PAGE_BYTES, type PageRequest, pageRequestSchema, pageSchema, readPage } from './page.ts'

const LOG_PAGE = defineRpc('log-page', { request: message(pageRequestSchema), response: message(pageSchema) })
const PAGE_TIMEOUT_MS = 5_000
/** The maximum number of concurrent log streams. Each stream buffers a few MiB and polls its hosts. */
const MAX_STREAMS = 32
/** How many hosts are asked at once whether they have a log. */
const SEARCH_BATCH = 64

export interface LogQuery extends LogSelection {
  /** The hosts to read. Called repeatedly in follow mode. */
  hosts(): readonly LogHost[]
}

export interface Logs {
  /** Sends a layer's output from many hosts, merged by time. In follow mode, runs until the client or daemon stops. */
  stream(query: LogQuery, send: (update: LogUpdate) => Promise<void>, signal: AbortSignal): Promise<LogTotals>
  /** Returns the hosts that have a log for the layer. A host keeps the log after it stops running the app. */
  search(layer: string, hosts: readonly NodeId[], signal: AbortSignal): Promise<NodeId[]>
  stop(): Promise<void>
}

export interface LogsInit {
  readonly network: Network
  /** Looks up the driver and directory of one of this host's layers. */
  readonly layer: (name: string) => { readonly driver: Driver; readonly directory: string } | undefined
  /** Removes secrets from what a program wrote. */
  readonly redact: (text: string) => string
  readonly now: () => Millis
}

export function createLogs({ network, layer: layerOf, redact, now }: LogsInit): Logs {
  const streams = new Set<AbortController>()

  async function readLocal(request: PageRequest): Promise<LogPage> {
    const layer = layerOf(request.layer)
    if (layer === undefined) throw new FleetError('not-found', `the host has no layer ${request.layer}`)
    const job = request.job ?? (isOneShot(layer.driver) ? PRE_DEPLOY : undefined)
    return withLog(job === undefined ? join(layer.directory, LOG_FILE) : jobLogOf(layer.directory, job), view => {
      // Return an empty page for a job without a log, because the ledger lists a run before its log is created.
      if (view === undefined && job !== undefined) return { lines: [], next: 0, end: 0, skipped: false }
      if (view === undefined) throw new FleetError('not-found', whyNoLog(layer.driver))
      return readPage(view, request, { redact, now: now() })
    })
  }

  async function fetch(node: NodeId, request: PageRequest, outer: AbortSignal): Promise<LogPage> {
    if (node === network.self) return readLocal(request)
    return withDeadline(outer, PAGE_TIMEOUT_MS, signal =>
      LOG_PAGE.call(network, node, request, signal).catch(error => {
        throw signal.aborted
          ? new FleetError('timeout', `the log request timed out after ${PAGE_TIMEOUT_MS / 1000} s`)
          : error
      }),
    )
  }

  LOG_PAGE.serve(network, readLocal)

  return {
    async stream({ hosts, ...selection }, send, caller) {
      if (streams.size >= MAX_STREAMS)
        throw new FleetError(
          'unavailable',
          `this daemon already serves ${MAX_STREAMS} log streams, which is the maximum; run the command on another member`,
        )
      const stream = new AbortController()
      const signal = AbortSignal.any([caller, stream.signal])
      // Remove the listener limit, because every pending request adds a listener to this signal.
      setMaxListeners(0, signal)
      streams.add(stream)
      try {
        const fetchPage = (node: NodeId, request: PageRequest): Promise<LogPage> => fetch(node, request, signal)
        const totals = await mergeLogs({ selection, hosts, send, signal, now: now(), fetch: fetchPage })
        if (stream.signal.aborted) throw new FleetError('unavailable', 'the daemon is stopping; run the command again')
        if (totals.answered === 0)
          throw new FleetError('unavailable', `no host returned any logs for ${selection.layer}`)
        return totals
      } finally {
        streams.delete(stream)
      }
    },
    async search(layer, hosts, caller) {
      const signal = AbortSignal.any([caller])
      setMaxListeners(0, signal)
      const request = {
        layer,
        since: null,
        tail: 1,
        follow: false,
        cursor: null,
        until: null,
        maxBytes: MIN_PAGE_BYTES,
      }
      const found: NodeId[] = []
      for (let at = 0; at < hosts.length && !signal.aborted; at += SEARCH_BATCH)
        await Promise.allSettled(
          hosts.slice(at, at + SEARCH_BATCH).map(node => fetch(node, request, signal).then(() => found.push(node))),
        )
      return found
    },
    async stop() {
      for (const stream of streams) stream.abort()
    },
  }
}

/** A one-shot app whose first run has failed is only staged. */
function isOneShot(driver: Driver): boolean {
  const image = driver.current().digest ?? driver.holds()[0]
  return image !== undefined && driver.tasks?.settingsOf(image)?.oneShot !== undefined
}

function whyNoLog(driver: Driver): string {
  if (driver.current().digest === undefined) return 'no program has been started for this layer on that host yet'
  const { reason } = driver.state()
  const { unit } = driver.settings()
  if (unit !== undefined) return `systemd runs this layer; run "journalctl --unit ${unit}" on that host`
  return `fleetd captures only the output of programs that it runs itself (${reason})`
}
