import { setTimeout as wait } from 'node:timers/promises'
import { type DriftReportView, FleetError, type MemberView, type NodeOrder } from '../../protocol/index.ts'
import type { Context } from '../context.ts'
import { plain, stamp } from '../output/text.ts'
import { printWarnings } from '../output/warnings.ts'
import { readRollout } from '../rollouts/find.ts'
import { oneLine } from '../rollouts/follow.ts'
import { giveOrder } from '../rollouts/order.ts'
import { findNode } from './find.ts'
import { sendNodeOrder } from './orders.ts'
import { findTargetNode, groupOfTarget } from './target-node.ts'

/** How often to poll the node, and how long it may stay unreachable. It may restart while carrying out the command. */
const POLL_MS = 500
const MAX_UNREACHABLE_MS = 60_000

/** By default, an operator's consent to update a host expires after this long, unless a rollout uses it first. */
const DEFAULT_CONSENT_TTL_MS = 24 * 60 * 60_000

interface Options {
  readonly reason?: string
  readonly detach?: true
  readonly withData?: true
}

/** Describes a maintenance command: the signed order to send, how to detect its completion, and what to print. */
interface Verb {
  readonly act: NodeOrder['act']
  /** Whether the node has completed the order. Throws if the order has failed. */
  isOver(context: Context, kept: DriftReportView, member: MemberView): boolean | Promise<boolean>
  /** The messages printed after the node's name: `begun` with --detach, and `over` on completion. */
  readonly begun: string
  over(name: string): string
  /** Returns warnings to print on completion. */
  warnings?(context: Context, member: MemberView): Promise<string[]>
}

/** Builds an action that sends the order and follows the node's progress until the order is complete. */
const command =
  (verb: Verb) =>
  async (context: Context, node: string, { reason = '', detach, withData }: Options): Promise<void> => {
    const member = await findNode(context, node)
    let kept = await sendNodeOrder(context, member, {
      act: verb.act,
      layer: null,
      reason,
      ...(withData && { withData }),
    })
    if (detach === true) return context.show(kept, () => `${member.name} ${verb.begun}`) as undefined
    const say = progressReporter(context, member)
    let seen = performance.now()
    try {
      while (!(await verb.isOver(context, kept, member))) {
        await say(kept)
        await wait(POLL_MS, undefined, { signal: context.signal })
        const now = await context.client
          .call('GET /v1/drift', { query: { node: member.id } })
          .catch((error: unknown) => {
            const away = error instanceof FleetError && (error.code === 'unavailable' || error.code === 'timeout')
            if (!away || context.signal.aborted || performance.now() - seen > MAX_UNREACHABLE_MS) throw error
            return undefined
          })
        if (now === undefined) continue
        seen = performance.now()
        kept = now
      }
    } catch (error) {
      if (context.signal.aborted)
        context.hint(`The operation continues; check it with: fleetctl rollout explain ${member.name}`)
      throw error
    }
    context.show(kept, () => `${member.name} ${verb.over(member.name)}`)
    if (!context.json) printWarnings(context, (await verb.warnings?.(context, member)) ?? [])
  }

/** Returns a function that prints what the node is waiting for, whenever that changes. */
function progressReporter(context: Context, { id, name, group }: MemberView): (kept: DriftReportView) => Promise<void> {
  let last = ''
  return async kept => {
    const reason = await context.client
      .call('GET /v1/rollouts/:group/explain/:node', { params: { group, node: id } })
      // During a drain, show only the first part, which gives the drain's progress. The rest suggests undraining.
      .then(({ reason, parts }) => (kept.drain && parts?.[0]?.text) || reason)
      .catch(() => last)
    if (reason === last) return
    last = reason
    if (context.json) context.emit(kept)
    else context.say(plain(`${name}: ${reason}`))
  }
}

async function unservedApps({ client }: Context, { id, group }: MemberView): Promise<string[]> {
  // Ignore errors, such as from a daemon too old to list apps, because the drain itself has succeeded.
  const { apps } = await client.call('GET /v1/apps', { query: { group } }).catch(() => ({ apps: [] }))
  return apps
    .filter(({ hosts }) => hosts.some(({ node, digest }) => node === id && digest !== null))
    .filter(({ hosts }) => hosts.every(({ node, health }) => node === id || health !== 'passing'))
    .map(({ app }) => `no other host serves ${app}`)
}

export const drain = command({
  act: 'drain',
  isOver(_context, { name, drain, drainFailure }) {
    if (drain !== null && drain.failure === '' && drain.act !== 'return' && drain.act !== 'release')
      return drain.act === 'stay'
    // The drain failed or was cancelled. `drain` is null if the node has already returned to service since the last
    // poll.
    const why = drainFailure === '' ? 'the host was undrained before the drain finished' : drainFailure
    throw new FleetError('conflict', `the drain did not complete, so ${name} stays in service: ${why}`)
  },
  begun: 'is being drained, and counts against the disruption budget',
  over: name => `is drained; put it back into service with: fleetctl node undrain ${name}`,
  warnings: unservedApps,
})

export const undrain = command({
  act: 'undrain',
  isOver(_context, { name, drain, drainFailure }) {
    if (drain === null && drainFailure !== '')
      throw new FleetError('timeout', `${name} is in service again, but ${drainFailure}`)
    return drain === null
  },
  begun: 'is returning to service, and counts against the disruption budget until it is healthy',
  over: () => 'is in service again',
})

export const replace = command({
  act: 'taint',
  async isOver(context, { layers }, { id, group }) {
    if (layers.some(({ marks }) => marks.some(({ why }) => why === 'manual'))) return false
    const rollouts = await Promise.all(layers.map(({ layer }) => readRollout(context, { group, app: layer })))
    return rollouts.every(({ permits }) => permits.every(({ node }) => node !== id))
  },
  begun: 'will be reinstalled when the disruption budget allows',
  over: () => 'was reinstalled and is healthy',
})

export async function consent(
  context: Context,
  node: string,
  { reason = '', ttl = DEFAULT_CONSENT_TTL_MS }: { readonly reason?: string; readonly ttl?: number },
): Promise<void> {
  const member = await findNode(context, node)
  const kept = await sendNodeOrder(context, member, { act: 'consent', layer: null, reason, ttl })
  context.show(
    kept,
    () =>
      `a rollout may update ${member.name} until ${stamp(kept.consent?.until ?? 0)}; the consent is valid for one rollout`,
  )
}

export async function writeOff(
  context: Context,
  node: string,
  { reason, group: given }: { readonly reason: string; readonly group?: string },
): Promise<void> {
  const member = await findTargetNode(context, node)
  const group = await groupOfTarget(context, member, given)
  const status = await giveOrder(context, { group, verb: 'write-off', node: member.id, reason })
  context.show(status, () => `${member.name} is written off${status.generation === 0 ? '' : `; ${oneLine(status)}`}`)
}

export async function readmit(
  context: Context,
  node: string,
  { reason = '', group: given }: { readonly reason?: string; readonly group?: string },
): Promise<void> {
  const member = await findTargetNode(context, node)
  const group = await groupOfTarget(context, member, given)
  const status = await giveOrder(context, { group, verb: 'readmit', node: member.id, reason })
  context.show(
    status,
    () => `${member.name} is admitted to group ${group}, and will catch up on missed rollouts automatically`,
  )
}
