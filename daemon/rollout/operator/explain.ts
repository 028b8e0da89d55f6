import { type Blocked, decode, encode, FleetError, LIMITS, type NodeId } from '../../../protocol/index.ts'
import { timeLimit } from '../../base/time-limit.ts'
import type { MemberLookup } from '../../cluster/members/lookup.ts'
import type { GroupLedgers } from '../../ledger/index.ts'
import type { Network } from '../../network/index.ts'
import type { LayerView } from '../layer/layer.ts'
import { type Drains, drainText } from '../maintenance/drains.ts'

const SERVICE = 'explain'
const REQUEST_TIMEOUT_MS = 3_000

/**
 * Implements `fleetctl explain`: asks a node why it runs what it runs. If it does not answer, describes its last known
 * state.
 */
export function createExplanations(init: {
  readonly network: Network
  readonly groups: GroupLedgers
  readonly blockersOf: (node: NodeId, layer: string) => Blocked | undefined
  readonly members: MemberLookup
  readonly layers: readonly LayerView[]
  readonly drains: Pick<Drains, 'report'>
}): (node: NodeId, signal: AbortSignal) => Promise<string> {
  const { network, groups, blockersOf, members, layers, drains } = init
  const explainSelf = (): string => {
    const drain = drains.report()
    if (drain !== null) return drainText(drain)
    const present = layers.filter(layer => !layer.isGone())
    return present.length === 0
      ? 'it has no layers to replace'
      : present.map(layer => `${layer.name}: ${layer.explain()}`).join('; ')
  }
  network.serve(SERVICE, () => encode(explainSelf()))

  /** Names the hosts that a waiting node waits for. The ledger's refusal only counts them. */
  const withBlockers = (node: NodeId, text: string): string => {
    const statuses = node === network.self ? layers.map(layer => layer.status()) : (members.find(node)?.layers ?? [])
    const waiting = statuses.find(({ state }) => state === 'waiting')
    const blocked = waiting && blockersOf(node, waiting.layer)
    return blocked === undefined || text.includes(blocked.message) ? text : `${text}; ${blocked.message}`
  }

  const explain = async (node: NodeId, signal: AbortSignal): Promise<string> => {
    if (node === network.self) return withBlockers(node, explainSelf())
    const member = members.find(node)
    if (member === undefined) throw new FleetError('not-found', `no member ${node}`)
    const permit = groups.known(member.group)?.permits.find(held => held.node === node)
    const holding =
      permit === undefined
        ? ''
        : `; it holds permit ${permit.token} since ${new Date(permit.since).toISOString()}, which keeps counting against the budget`
    const ran = member.layers.map(({ layer, version }) => `${layer} ran ${version ?? 'nothing'}`).join(', ')
    if (member.status !== 'alive' && member.status !== 'suspect')
      return `it is ${member.status}${ran === '' ? '' : `; when it was last seen, ${ran}`}${holding}`
    try {
      const answer = await network.request(node, SERVICE, new Uint8Array(), {
        signal: timeLimit(REQUEST_TIMEOUT_MS, signal),
      })
      const text = decode(answer, LIMITS.rpcMessage)
      if (typeof text !== 'string') throw new FleetError('corrupt', 'invalid explain response')
      return withBlockers(node, text)
    } catch (error) {
      return `it does not answer (${(error as Error).message})${holding}`
    }
  }

  return async (node, signal) => {
    const text = await explain(node, signal)
    const need = members.find(node)?.needsUpgrade
    return need === undefined ? text : `its fleetd is too old: it ${need.reason}; upgrade fleetd on that host; ${text}`
  }
}
