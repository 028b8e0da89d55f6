import * as z from 'zod'
import {
  type Blocked,
  causeText,
  diagnoseHost,
  type ExplanationPart,
  explanationPartSchema,
  explanationText,
  FleetError,
  hostText,
  type LayerStatus,
  type NodeId,
  outOfService,
  type RolloutStatusView,
  remedyText,
  runningName,
} from '../../../protocol/index.ts'
import { appState, asShown, type LedgerValue, newestRollout, selectorsOf, standingOf } from '../../../rollout/index.ts'
import { wallClock } from '../../base/clock.ts'
import { timeLimit } from '../../base/time-limit.ts'
import type { Ledger } from '../../ledger/index.ts'
import type { Network } from '../../network/index.ts'
import { BYTES, defineRpc, message } from '../../network/rpc/define.ts'
import { compileSelectors, labelsOf } from '../host-labels.ts'
import type { LayerView } from '../layer/layer.ts'
import { partsOfText } from '../legacy/explanation-text.ts'
import { type Drains, drainText } from '../maintenance/drains.ts'
import { type BlockerLookup, serviceFactsOf } from './blockers.ts'

type Member = NonNullable<ReturnType<BlockerLookup['find']>>

const REQUEST_TIMEOUT_MS = 3_000
/**
 * The request body that asks for an explanation split by layer. fleetd 0.1 and 0.2 send an empty body instead, and
 * always answer with a single string.
 */
const ASK_FOR_PARTS = Uint8Array.of(1)
const answerSchema = z.union([z.string(), z.array(explanationPartSchema)])
const EXPLAIN = defineRpc('explain', { request: BYTES, response: message(answerSchema) })

/**
 * Implements `fleetctl explain`: asks a node why it runs its current images. If the node does not answer, its last
 * known state is described instead.
 */
export function createExplanations(init: {
  readonly network: Network
  readonly ledger: Pick<Ledger, 'known' | 'plans'>
  readonly statusIn: (value: LedgerValue, app: string) => RolloutStatusView
  readonly blockersOf: (node: NodeId, layer: string) => Blocked | undefined
  readonly members: BlockerLookup
  readonly layers: readonly LayerView[]
  readonly drains: Pick<Drains, 'report'>
}): (node: NodeId, signal: AbortSignal) => Promise<ExplanationPart[]> {
  const { network, ledger, statusIn, blockersOf, members, layers, drains } = init
  const explainSelf = (): ExplanationPart[] => {
    const drain = drains.report()
    if (drain !== null) return [{ text: drainText(drain) }]
    const parts = layers
      .filter(layer => !layer.isGone())
      .map(layer => {
        const missingImage = layer.missingImage()
        return { layer: layer.name, text: layer.explain(), ...(missingImage && { missingImage }) }
      })
    return parts.length === 0 ? [{ text: 'the host has no apps or layers to update' }] : parts
  }
  EXPLAIN.serve(network, body => (body.byteLength > 0 ? explainSelf() : explanationText(explainSelf())))

  /**
   * Returns advice to append to a host's explanation of its state: which hosts are blocking the update, and which
   * command unblocks it.
   */
  async function adviceOn(member: Member, status: LayerStatus, whole: LedgerValue): Promise<string[]> {
    const plans = ledger.plans.get
    const app = asShown(whole, appState(whole, status.layer, plans))
    const { phase, cause, blocked, remedy } = statusIn(whole, status.layer)
    const isBlocker = blocked?.hosts.some(({ node }) => node === member.id) === true
    const blockers = status.state === 'waiting' || isBlocker ? blockersOf(member.id, status.layer) : undefined
    await compileSelectors(selectorsOf(app))
    const standing = standingOf({ now: wallClock(), app, plans, labels: labelsOf(member), member, layer: status })
    const command = standing?.state === 'held' ? standing.remedy : undefined
    return [
      ...(blockers === undefined ? [] : [blockers.message]),
      ...(command === undefined ? [] : [`run: ${command}`]),
      // Omit the remedy for a stall, which would only tell the operator to run `explain` again.
      ...(phase === 'paused' && cause?.code !== 'stalled' && remedy !== undefined ? [remedyText(remedy)] : []),
    ]
  }

  async function ask(member: Member, signal: AbortSignal): Promise<ExplanationPart[]> {
    if (member.id === network.self) return explainSelf()
    try {
      const answer = await EXPLAIN.call(network, member.id, ASK_FOR_PARTS, timeLimit(REQUEST_TIMEOUT_MS, signal))
      return typeof answer === 'string' ? partsOfText(answer, member.layers) : answer
    } catch (error) {
      const permit = ledger.known(member.group)?.permits.find(({ node }) => node === member.id)
      const holding = permit && `; it has held permit ${permit.token} since ${new Date(permit.since).toISOString()}`
      return [{ text: `the host does not answer (${(error as Error).message})${holding ?? ''}` }]
    }
  }

  async function explain(member: Member, signal: AbortSignal): Promise<ExplanationPart[]> {
    const whole = ledger.known(member.group)
    // Use the whole group's permits, because the member's permit may belong to any app.
    const host = whole && serviceFactsOf(member.id, { ...newestRollout(whole), permits: whole.permits }, members)
    const cause = outOfService(host ?? member)
    const diagnosis = host && hostText(diagnoseHost(host, members.named(host.name)))
    if (cause?.code === 'down' || cause?.code === 'lost') {
      const mayBlock = cause.code === 'down' && (cause.host.permit !== undefined || member.status === 'failed')
      const ran = member.layers.map(each => `${each.layer} ran ${runningName(each)}`).join(', ')
      return [{ text: `${(mayBlock && diagnosis) || causeText(cause)}${ran && `; when it was last seen, ${ran}`}` }]
    }
    const parts = cause?.code === 'written-off' ? [] : await ask(member, signal)
    if (whole === undefined) return parts
    if (cause !== undefined) return [...parts, { text: diagnosis! }]
    const statuses = member.id === network.self ? layers.map(layer => layer.status()) : member.layers
    return Promise.all(
      parts.map(async part => {
        const concerned = statuses.filter(({ layer }) => layer === (part.layer ?? layer))
        const advice = await Promise.all(concerned.map(status => adviceOn(member, status, whole)))
        return { ...part, text: [part.text, ...advice.flat()].join('; ') }
      }),
    )
  }

  return async (node, signal) => {
    const member = members.find(node)
    if (member === undefined) throw new FleetError('not-found', `the fleet has no member ${node}`)
    const parts = await explain(member, signal)
    const reason = member.needsUpgrade?.reason
    return reason === undefined ? parts : [{ text: causeText({ code: 'needs-upgrade', reason }) }, ...parts]
  }
}
