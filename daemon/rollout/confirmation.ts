import { check, decode, encode, FleetError, fields, type NodeId } from '../../protocol/index.ts'
import { timeLimit } from '../base/time-limit.ts'
import type { MemberLookup } from '../cluster/members/lookup.ts'
import type { Network } from '../network/index.ts'

const SERVICE = 'confirm'
/** The asker names one of its layers, and is judged by that alone. */
const LAYER_SERVICE = 'confirm-layer'
const TIMEOUT = 2_000
/** How many peers have to see a replaced node alive and passing before its permit goes back. */
const CONFIRMATIONS = 2

/** Answers whether this node sees another one alive and not failing. */
export function serveConfirmations(network: Network, members: Pick<MemberLookup, 'find'>): void {
  network.serve(SERVICE, (from, body) => {
    const member = members.find(body.byteLength === 0 ? from : confirmedOf(body))
    return encode(member !== undefined && member.status === 'alive' && member.health !== 'failing')
  })
  network.serve(LAYER_SERVICE, (from, body) => {
    const name = decode(body, 256)
    const member = members.find(from)
    return encode(member?.status === 'alive' && member.layers.find(({ layer }) => layer === name)?.health !== 'failing')
  })
}

/** Who is asked about. Throws `corrupt`. */
function confirmedOf(body: Uint8Array): NodeId {
  const node = check(fields.nodeId, decode(body, 256))
  if (!node.success) throw new FleetError('corrupt', 'not a question about a node')
  return node.data
}

export interface ConfirmationOptions {
  readonly alone: boolean
  readonly hasQuorum: () => Promise<boolean>
  /** The layer of this node that was replaced. Peers that can do so ignore the health of its other layers. */
  readonly layer?: { readonly name: string; readonly isKnownTo: (peer: NodeId) => boolean } | undefined
}

/**
 * Asks neighbours whether they see a node, this one or another, alive and not failing; enough are two, or all there are. Where there are none the voters of its group
 * have to answer: an image that cuts off its host must not pass because nobody is left to object. `alone`: this host goes by itself, and those that do not answer do
 * not count. A device that is away observes nobody, and takes those for alive whom it left behind.
 */
export async function askForConfirmation(
  network: Network,
  node: NodeId,
  neighbours: readonly NodeId[],
  signal: AbortSignal,
  { alone, hasQuorum, layer }: ConfirmationOptions,
): Promise<{ enough: boolean; reason: string }> {
  const question = node === network.self ? new Uint8Array() : encode(node)
  const asked = neighbours.filter(peer => peer !== node).slice(0, CONFIRMATIONS * 2)
  if (asked.length === 0 && !alone && !(await hasQuorum()))
    return { enough: false, reason: 'this host sees no other one, and no quorum of the voters of its group answers' }
  const ask = async (peer: NodeId): Promise<boolean> => {
    const [service, body] = layer?.isKnownTo(peer) === true ? [LAYER_SERVICE, encode(layer.name)] : [SERVICE, question]
    return decode(await network.request(peer, service, body, { signal: timeLimit(TIMEOUT, signal) }), 64) === true
  }
  const answers = await Promise.allSettled(asked.map(ask))
  const counted = alone ? answers.filter(({ status }) => status === 'fulfilled') : answers
  const needed = Math.min(CONFIRMATIONS, counted.length)
  const confirmed = answers.filter(answer => answer.status === 'fulfilled' && answer.value).length
  return {
    enough: confirmed >= needed,
    reason: `${confirmed} of the ${needed} peers that are needed see ${node === network.self ? 'this node' : 'the new host'} alive and well`,
  }
}
