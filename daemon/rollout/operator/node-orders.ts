import * as z from 'zod'
import {
  type DriftReport,
  decode,
  driftReportSchema,
  encode,
  FleetError,
  fields,
  LIMITS,
  type Millis,
  type NodeId,
  type NodeOrder,
  openNodeOrder,
  type Statement,
  toFleetError,
} from '../../../protocol/index.ts'
import { wallClock } from '../../base/clock.ts'
import { createSerialQueue } from '../../base/serial-queue.ts'
import type { DataDir } from '../../base/state/index.ts'
import { timeLimit } from '../../base/time-limit.ts'
import type { NodeContext } from '../../cluster/node-context.ts'
import type { DriftMonitor } from '../../host/drift/monitor.ts'
import { BYTES, defineRpc, EMPTY, message } from '../../network/rpc/define.ts'
import type { Consents } from '../layer/consents.ts'
import type { Drains } from '../maintenance/drains.ts'

const FILE = 'mark-orders'
/**
 * Stores the time when the list of executed orders (FILE) was last lost. The time has its own file because older fleetd
 * versions expect FILE to hold only the list.
 */
const CUTOFF_FILE = 'mark-orders-cutoff'
export const driftReport = message(driftReportSchema)
const ORDER = defineRpc('mark', { request: BYTES, response: driftReport })
const REPORT = defineRpc('kept', { request: EMPTY, response: driftReport })
const SCAN = defineRpc('compare', { request: EMPTY, response: driftReport })
/**
 * How long an operator's command to a node, such as a drain, is valid after signing. It can be short because commands
 * are delivered immediately, never queued.
 */
const ORDER_TTL_MS = 10 * 60_000
/** How many executed orders are remembered to prevent replay. Must exceed the number signed within ORDER_TTL_MS. */
const MAX_REMEMBERED = 256
const REQUEST_TIMEOUT_MS = 10_000
/** The time limit for a drift scan. It is long because a scan reads whole slots, which may be large. */
const SCAN_TIMEOUT_MS = 30 * 60_000

const doneSchema = z.array(fields.digest)

/**
 * Routes operators' signed commands (such as drain, consent, taint and hotfix) and drift status requests from any
 * member to the node that they concern.
 */
export interface NodeOrders {
  /**
   * Delivers an order to its target node, which may be the local node. Throws the target's error if the order is
   * refused, or `unavailable` if the target cannot be reached.
   */
  give(statement: Uint8Array, signal: AbortSignal): Promise<{ node: NodeId; kept: DriftReport }>
  report(node: NodeId, signal: AbortSignal): Promise<DriftReport>
  scan(node: NodeId, signal: AbortSignal): Promise<DriftReport>
}

/**
 * Returns when this node last lost its record of executed operator commands, or 0. A command signed before that cutoff
 * may already have run. If the record has just been lost, stores `now` as the new cutoff.
 */
async function openCutoff(store: DataDir, now: Millis): Promise<number> {
  const bytes = await store.readFile(CUTOFF_FILE)
  // `hasLost` matches by prefix, so this checks both FILE and CUTOFF_FILE.
  if (store.damage.hasLost(`state/${FILE}`)) {
    await store.writeDurably(CUTOFF_FILE, encode(now)).catch(() => undefined)
    return now
  }
  // Never return a future cutoff. One that was stored while the clock was far ahead would block all operator orders
  // until that date.
  return bytes === undefined ? 0 : Math.min(now, fields.time.parse(decode(bytes, LIMITS.record)))
}

/** Creates the node order service. Throws `corrupt` if the stored list of executed orders cannot be read. */
export async function createNodeOrders(
  { network, trust, dataDir: store, audit }: NodeContext,
  drift: DriftMonitor,
  drains: Drains,
  consents: Consents,
): Promise<NodeOrders> {
  const bytes = await store.readFile(FILE)
  let done: readonly string[] = bytes === undefined ? [] : doneSchema.parse(decode(bytes, LIMITS.rpcMessage))
  const forgottenUntil = await openCutoff(store, wallClock())
  const enqueue = createSerialQueue()

  const report = (): DriftReport => ({
    ...drift.report(),
    drain: drains.report(),
    drainFailure: drains.failure(),
    consent: consents.report(),
  })

  const execute = async (order: Statement<NodeOrder>): Promise<void> => {
    const by = order.signers.join(' ')
    if (order.body.act === 'drain')
      await drains.drain(order.body.reason, by, timeLimit(REQUEST_TIMEOUT_MS), order.body.withData)
    else if (order.body.act === 'undrain') drains.undrain(by)
    else if (order.body.act === 'consent') await consents.give(order.body.until, order.body.reason, by)
    else await drift.order(order)
  }

  /** Executes an order, after storing its id to prevent replay. */
  const executeOnce = async (order: Statement<NodeOrder>): Promise<DriftReport> => {
    if (done.includes(order.id)) throw new FleetError('refused', 'this signed command has already been executed')
    if (order.clock < forgottenUntil)
      throw new FleetError(
        'refused',
        'this node has lost its list of executed commands, so it cannot tell whether this command has already run; sign it again',
      )
    if (wallClock() - order.clock > ORDER_TTL_MS)
      throw new FleetError(
        'refused',
        `this command has expired: it was signed at ${new Date(order.clock).toISOString()} and was valid for ten minutes; check the clocks, or sign it again`,
      )
    const next = [...done, order.id].slice(-MAX_REMEMBERED)
    await store.writeDurably(FILE, encode(next))
    done = next
    await execute(order)
    return report()
  }
  const take = (statement: Uint8Array): Promise<DriftReport> =>
    enqueue(async () => {
      try {
        const order = openNodeOrder(trust.demand(), statement, wallClock())
        if (order.body.node !== network.self)
          throw new FleetError('refused', 'this command is addressed to a different node')
        return await executeOnce(order)
      } catch (error) {
        const { code, message } = toFleetError(error)
        audit.note({
          kind: 'order-refused',
          subject: 'mark',
          text: `a signed command for this node was refused: ${message}`,
          detail: { code },
          outsider: true,
        })
        throw error
      }
    })

  ORDER.serve(network, take)
  REPORT.serve(network, report)
  let scanning: Promise<DriftReport> | undefined
  /** Runs a drift scan. Concurrent requests share one scan. */
  const scan = (): Promise<DriftReport> => {
    scanning ??= drift
      .scan(timeLimit(SCAN_TIMEOUT_MS))
      .then(report)
      .finally(() => {
        scanning = undefined
      })
    return scanning
  }
  SCAN.serve(network, scan)

  return {
    async give(statement, signal) {
      const { node } = openNodeOrder(trust.demand(), statement, wallClock()).body
      if (node === network.self) return { node, kept: await take(statement) }
      return { node, kept: await ORDER.call(network, node, statement, timeLimit(REQUEST_TIMEOUT_MS, signal)) }
    },
    report: async (node, signal) =>
      node === network.self ? report() : REPORT.call(network, node, undefined, timeLimit(REQUEST_TIMEOUT_MS, signal)),
    scan: (node, signal) =>
      node === network.self ? scan() : SCAN.call(network, node, undefined, timeLimit(SCAN_TIMEOUT_MS, signal)),
  }
}
