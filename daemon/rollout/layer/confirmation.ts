import * as z from 'zod'
import { type Capabilities, fields, type LayerStatus, layerStatusSchema, type NodeId } from '../../../protocol/index.ts'
import { timeLimit, unlessAborted } from '../../base/time-limit.ts'
import type { MemberLookup } from '../../cluster/members/directory.ts'
import type { Network } from '../../network/index.ts'
import { BYTES, defineRpc, message } from '../../network/rpc/define.ts'

const reportedHealthSchema = layerStatusSchema.pick({ layer: true, health: true })
export type ReportedHealth = Pick<LayerStatus, 'layer' | 'health'>
/** Any response but `true` declines. */
const verdict = message(z.boolean().catch(false), 64)
const subject = message(fields.nodeId, 256)

/** The RPC that asks a peer to confirm a node's health. The request is a `subject`, or empty for the caller itself. */
const CONFIRM = defineRpc('confirm', { request: BYTES, response: verdict })
/** The RPC in which an updated node asks a peer to confirm its health, checking only the layer named in the request. */
const CONFIRM_LAYER = defineRpc('confirm-layer', { request: message(z.unknown(), 256), response: verdict })
/**
 * The RPC that asks a peer to confirm an updated node, with the layer's health included in the request. The peer may
 * not know that health otherwise, because the steps of an update are not gossiped.
 */
const CONFIRM_REPORT = defineRpc('confirm-report', { request: message(reportedHealthSchema, 2_048), response: verdict })
const REQUEST_TIMEOUT_MS = 2_000
/** How many peers must see an updated node as alive and healthy before that node releases its permit. */
const CONFIRMATIONS = 2
/** How long the first peers have to answer before more are asked. */
const HEDGE_MS = 500

/** Serves peers' requests to confirm that a node is alive and not failing. */
export function serveConfirmations(network: Network, members: Pick<MemberLookup, 'find'>): void {
  CONFIRM.serve(network, (body, from) => {
    const member = members.find(body.byteLength === 0 ? from : subject.decode(body, 'confirm request'))
    return member !== undefined && member.status === 'alive' && member.health !== 'failing'
  })
  CONFIRM_LAYER.serve(network, (name, from) => {
    const member = members.find(from)
    return member?.status === 'alive' && member.layers.find(({ layer }) => layer === name)?.health !== 'failing'
  })
  CONFIRM_REPORT.serve(network, ({ health }, from) => members.find(from)?.status === 'alive' && health !== 'failing')
}

export interface ConfirmationOptions {
  /**
   * Set if this host is following its local ledger. Its member list may then be stale, so peers that do not answer are
   * ignored.
   */
  readonly alone: boolean
  /**
   * Requires at least one peer to answer, even if `alone` is set or this host forms a quorum by itself. Set if the host
   * had peers before it went out of service.
   */
  readonly needsPeer?: boolean
  /** Whether a peer is an intermittent device. It stays listed as alive for a while after it goes offline. */
  readonly isDevice?: (peer: NodeId) => boolean
  readonly hasQuorum: () => Promise<boolean>
  /** The layer that was updated. Peers that can confirm a single layer's health ignore this node's other layers. */
  readonly layer?: { readonly status: ReportedHealth; capabilitiesOf(peer: NodeId): Capabilities } | undefined
}

/**
 * Asks neighbours whether they see a node alive and not failing. Two must confirm, or all if there are fewer. A device
 * that does not answer is not counted. If no neighbour counts, a quorum of the group's voters must answer instead, so
 * that an image that cuts its host off from the network is not confirmed.
 */
export async function askForConfirmation(
  network: Network,
  node: NodeId,
  neighbours: readonly NodeId[],
  signal: AbortSignal,
  { alone, needsPeer, isDevice, hasQuorum, layer }: ConfirmationOptions,
): Promise<{ enough: boolean; reason: string }> {
  const question = node === network.self ? new Uint8Array() : subject.encode(node)
  const asked = neighbours.filter(peer => peer !== node).slice(0, CONFIRMATIONS * 2)
  /** Asks with the most specific RPC that the peer supports. */
  const ask = async (peer: NodeId): Promise<boolean> => {
    const limit = timeLimit(REQUEST_TIMEOUT_MS, signal)
    if (layer?.capabilitiesOf(peer).confirmsHealthReports)
      return CONFIRM_REPORT.call(network, peer, layer.status, limit)
    if (layer?.capabilitiesOf(peer).confirmsLayers) return CONFIRM_LAYER.call(network, peer, layer.status.layer, limit)
    return CONFIRM.call(network, peer, question, limit)
  }
  const first = asked.slice(0, CONFIRMATIONS).map(ask)
  const early = await unlessAborted(Promise.all(first), timeLimit(HEDGE_MS, signal)).catch(() => undefined)
  const spare = early?.every(Boolean) === true ? [] : asked.slice(CONFIRMATIONS)
  const answers = await Promise.allSettled([...first, ...spare.map(ask)])
  const counted = answers.filter(({ status }, at) => status === 'fulfilled' || !(alone || isDevice?.(asked[at]!)))
  if (counted.length === 0 && !alone && !(await hasQuorum()))
    return { enough: false, reason: "this host has no live peers and cannot reach a quorum of its group's voters" }
  if (needsPeer === true && !answers.some(({ status }) => status === 'fulfilled'))
    return { enough: false, reason: 'this host cannot reach any peer, although it had peers before the update' }
  const needed = Math.min(CONFIRMATIONS, counted.length)
  const confirmed = answers.filter(answer => answer.status === 'fulfilled' && answer.value).length
  return {
    enough: confirmed >= needed,
    reason: `${confirmed} of the ${needed} required peers see ${node === network.self ? 'this node' : 'the new host'} alive and healthy`,
  }
}

/** Whether any of the first few neighbours responds to a request. The content of the response is ignored. */
export async function reachesAny(
  network: Network,
  neighbours: readonly NodeId[],
  signal: AbortSignal,
): Promise<boolean> {
  const options = { signal: timeLimit(REQUEST_TIMEOUT_MS, signal) }
  const ask = (peer: NodeId): Promise<Uint8Array> => network.request(peer, CONFIRM.service, new Uint8Array(), options)
  const first = Promise.any(neighbours.slice(0, 1).map(ask))
  const early = await unlessAborted(first, timeLimit(HEDGE_MS, signal)).catch(() => undefined)
  if (early !== undefined) return true
  return Promise.any([first, ...neighbours.slice(1, CONFIRMATIONS * 2).map(ask)]).then(
    () => true,
    () => false,
  )
}
