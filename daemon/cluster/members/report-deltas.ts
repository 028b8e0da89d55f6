import * as z from 'zod'
import { decodeGossip, encodeGossip, type Membership } from '../../../membership/index.ts'
import {
  applyDelta,
  BASE_ID_BYTES,
  baseIdOf,
  encode,
  encodeDelta,
  fields,
  type HealthReport,
  LIMITS,
  type NodeId,
  type Statement,
} from '../../../protocol/index.ts'
import { encodeDeltaMessage } from '../../network/gossip/deltas-topic.ts'
import type { GossipVerdict, Network } from '../../network/index.ts'
import { message } from '../../network/rpc/define.ts'
import { verdictOf } from '../incoming.ts'

// Gossips each health report as a delta against the previous one. Receivers rebuild the signed report and verify it, so
// a delta needs no signature of its own. The message also carries the head of the sender's audit log.

const delta = fields.bytes(2 * LIMITS.healthReport)
/**
 * A delta message holds the author, the report's epoch and seq, the previous report's id, the report's delta, and the
 * audit log head's delta.
 */
const schema = z.tuple([
  fields.nodeId,
  fields.counter,
  fields.counter,
  fields.bytes(BASE_ID_BYTES),
  delta,
  delta.nullable(),
])
const deltaMessage = message(schema, 4 * LIMITS.healthReport)

/**
 * How long to wait for a report's gossiped delta if the report arrived by anti-entropy first. If no delta arrives, this
 * node gossips the full report. The wait grows with the fleet size, as gossip latency does.
 */
const OVERTAKEN_MS = { perMember: 100, most: 10_000 }

/** Supplies and receives the heads of audit logs, which are gossiped along with health reports. */
export interface HeadCarrier {
  /** Signs and returns the head of this node's audit log if the log has grown. The caller must gossip the head. */
  takeOwn(): Uint8Array | undefined
  gossip(statement: Uint8Array): GossipVerdict
}

export interface ReportDeltasInit {
  readonly network: Pick<Network, 'self' | 'publish'>
  readonly machine: Pick<Membership, 'healthReport' | 'stats'>
  /** Whether every member supports delta-encoded gossip. */
  takesDeltas(): boolean
  readonly heads: HeadCarrier | undefined
  /** Handles a full (not delta-encoded) message on the `members` topic. */
  gossip(message: Uint8Array): GossipVerdict
  /** Asks the neighbour `peer` for the statements that it has stored about `node`. */
  fetch(peer: NodeId, node: NodeId): void
}

export interface ReportDeltas {
  /**
   * Gossips a membership message. This node's own health reports are sent as deltas. If the message is another member's
   * report, `nextReportOf` names that member. Such a report is delayed, and is sent only if its delta does not arrive
   * by gossip in the meantime.
   */
  publish(message: Uint8Array, nextReportOf?: NodeId): void
  receive(message: Uint8Array, from: NodeId): GossipVerdict
  stop(): void
}

export function createReportDeltas(init: ReportDeltasInit): ReportDeltas {
  const { network, machine, heads } = init
  const awaitingDelta = new Map<NodeId, NodeJS.Timeout>()
  let published: Statement<HealthReport> | undefined

  function cancelWhole(node: NodeId): void {
    clearTimeout(awaitingDelta.get(node))
    awaitingDelta.delete(node)
  }

  function publishWholeLater(node: NodeId, message: Uint8Array): void {
    const publish = (): void => {
      awaitingDelta.delete(node)
      network.publish('members', message)
    }
    cancelWhole(node)
    const delayMs = Math.min(OVERTAKEN_MS.most, OVERTAKEN_MS.perMember * machine.stats().alive)
    awaitingDelta.set(node, setTimeout(publish, delayMs))
  }

  function deltaOf(message: Uint8Array): Uint8Array | undefined {
    const [kind, bytes] = decodeGossip(message)
    const own = machine.healthReport(network.self)
    if (kind !== 'vitals' || own === undefined || Buffer.compare(own.bytes, bytes) !== 0) return undefined
    const base = published
    published = own
    const { node, epoch, seq } = own.body
    // Send the full health report after this node's epoch changes. Members may hold a different previous report, and
    // could not apply a delta.
    if (base?.body.epoch !== epoch || !init.takesDeltas()) return undefined
    const head = heads?.takeOwn()
    const headDelta = head === undefined ? null : encodeDelta(bytes, head)
    return encode([node, epoch, seq, baseIdOf(base.bytes), encodeDelta(base.bytes, bytes), headDelta])
  }

  function receive(body: Uint8Array, from: NodeId): GossipVerdict {
    const [node, epoch, seq, baseId, reportDelta, headDelta] = deltaMessage.decode(body, 'health report delta')
    const held = machine.healthReport(node)
    const ahead = held === undefined ? 1 : epoch - held.body.epoch || seq - held.body.seq
    if (ahead < 0) return 'ignore'
    // Anti-entropy may already have delivered this health report. If so, use the stored copy: the attached audit log
    // head is encoded as a delta against the report.
    const report = ahead === 0 ? held!.bytes : rebuild(held, baseId, reportDelta)
    if (report === undefined) {
      init.fetch(from, node)
      return 'ignore'
    }
    const verdict = ahead === 0 ? 'ignore' : init.gossip(encodeGossip('vitals', report))
    if (headDelta === null || heads === undefined || (ahead > 0 && verdict !== 'accept')) return verdict
    if (ahead > 0) return worseOf(verdict, heads.gossip(applyDelta(report, headDelta, LIMITS.auditHead)))
    // Do not penalize the sender for an invalid audit log head. It is a delta against the health report,
    // and this node's copy of the report may differ from the sender's even though both have the same seq.
    if (attempt(() => heads.gossip(applyDelta(report, headDelta, LIMITS.auditHead))) !== 'accept') return 'ignore'
    cancelWhole(node)
    return 'accept'
  }

  return {
    publish(message, nextReportOf) {
      if (nextReportOf !== undefined && init.takesDeltas()) return publishWholeLater(nextReportOf, message)
      const body = deltaOf(message)
      if (body === undefined) network.publish('members', message)
      else network.publish('deltas', encodeDeltaMessage('report', body))
    },
    receive: (message, from) => attempt(() => receive(message, from)),
    stop() {
      for (const node of awaitingDelta.keys()) cancelWhole(node)
    },
  }
}

const rebuild = (
  base: Statement<HealthReport> | undefined,
  id: Uint8Array,
  delta: Uint8Array,
): Uint8Array | undefined =>
  base !== undefined && Buffer.compare(baseIdOf(base.bytes), id) === 0
    ? applyDelta(base.bytes, delta, LIMITS.healthReport)
    : undefined

const worseOf = (report: GossipVerdict, head: GossipVerdict): GossipVerdict => (head === 'reject' ? head : report)

function attempt(judge: () => GossipVerdict): GossipVerdict {
  try {
    return judge()
  } catch (error) {
    return verdictOf(error)
  }
}
