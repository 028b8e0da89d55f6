import * as z from 'zod'
import {
  type Blocked,
  check,
  decode,
  type ExplanationPart,
  encode,
  explanationPartSchema,
  explanationText,
  FleetError,
  isReachable,
  LIMITS,
  type NodeId,
} from '../../../protocol/index.ts'
import { timeLimit } from '../../base/time-limit.ts'
import type { MemberLookup } from '../../cluster/members/lookup.ts'
import type { GroupLedgers } from '../../ledger/index.ts'
import type { Network } from '../../network/index.ts'
import type { LayerView } from '../layer/layer.ts'
import { partsOfText } from '../legacy/explanation-text.ts'
import { type Drains, drainText } from '../maintenance/drains.ts'

const SERVICE = 'explain'
const REQUEST_TIMEOUT_MS = 3_000
/** fleetd 0.1 and 0.2 send an empty request, and always answer with one text. */
const ASK_FOR_PARTS = Uint8Array.of(1)
const answerSchema = z.union([z.string(), z.array(explanationPartSchema)])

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
}): (node: NodeId, signal: AbortSignal) => Promise<ExplanationPart[]> {
  const { network, groups, blockersOf, members, layers, drains } = init
  const explainSelf = (): ExplanationPart[] => {
    const drain = drains.report()
    if (drain !== null) return [{ text: drainText(drain) }]
    const parts = layers
      .filter(layer => !layer.isGone())
      .map(layer => {
        const missingImage = layer.missingImage()
        return { layer: layer.name, text: layer.explain(), ...(missingImage && { missingImage }) }
      })
    return parts.length === 0 ? [{ text: 'it has no layers to replace' }] : parts
  }
  network.serve(SERVICE, (_from, body) => encode(body.byteLength > 0 ? explainSelf() : explanationText(explainSelf())))

  /** Names the hosts that each waiting layer waits for. The ledger's refusal only counts them. */
  const withBlockers = (node: NodeId, parts: readonly ExplanationPart[]): ExplanationPart[] => {
    const statuses = node === network.self ? layers.map(layer => layer.status()) : (members.find(node)?.layers ?? [])
    return parts.map(part => {
      const waiting = statuses.find(({ layer, state }) => layer === (part.layer ?? layer) && state === 'waiting')
      const more = waiting && blockersOf(node, waiting.layer)?.message
      return more === undefined || part.text.includes(more) ? part : { ...part, text: `${part.text}; ${more}` }
    })
  }

  const explain = async (node: NodeId, signal: AbortSignal): Promise<ExplanationPart[]> => {
    if (node === network.self) return withBlockers(node, explainSelf())
    const member = members.find(node)
    if (member === undefined) throw new FleetError('not-found', `no member ${node}`)
    const permit = groups.known(member.group)?.permits.find(held => held.node === node)
    const holding =
      permit === undefined
        ? ''
        : `; it holds permit ${permit.token} since ${new Date(permit.since).toISOString()}, which keeps counting against the budget`
    const ran = member.layers.map(({ layer, version }) => `${layer} ran ${version ?? 'nothing'}`).join(', ')
    if (!isReachable(member))
      return [{ text: `it is ${member.status}${ran === '' ? '' : `; when it was last seen, ${ran}`}${holding}` }]
    try {
      const bytes = await network.request(node, SERVICE, ASK_FOR_PARTS, {
        signal: timeLimit(REQUEST_TIMEOUT_MS, signal),
      })
      const answer = check(answerSchema, decode(bytes, LIMITS.rpcMessage))
      if (!answer.success) throw new FleetError('corrupt', 'invalid explain response')
      return withBlockers(node, typeof answer.data === 'string' ? partsOfText(answer.data, member.layers) : answer.data)
    } catch (error) {
      return [{ text: `it does not answer (${(error as Error).message})${holding}` }]
    }
  }

  return async (node, signal) => {
    const parts = await explain(node, signal)
    const need = members.find(node)?.needsUpgrade
    return need === undefined
      ? parts
      : [{ text: `its fleetd is too old: it ${need.reason}; upgrade fleetd on that host` }, ...parts]
  }
}
