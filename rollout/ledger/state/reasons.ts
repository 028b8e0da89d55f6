import { describeResult, type NodeId, type Plan } from '../../../protocol/index.ts'
import { cannotRollBack, isLastStage, rollbackImage, soakOf } from '../rules/stages.ts'
import { hasBit } from './bits.ts'
import type { AppState, Reason } from './value.ts'

// Formats the ledger's reason codes as text for operators.

type NameOf = (node: NodeId) => string
const UNNAMED: NameOf = () => 'a host'

const FAILURE_PREFIX = /^(?:node (\d+) of the roster|the canary) failed: /

/**
 * Parses the single-rollout reducer's failure text, which gives a roster position, into a reason with a node id. The result is
 * used only for display. With local coordination, the failure that a host reports has such a prefix of its own.
 */
function withFailedHost({ reason, failed }: AppState, { roster }: Plan): Reason {
  const [lead, position] = FAILURE_PREFIX.exec(reason.detail) ?? []
  if (lead === undefined || (reason.code !== 'operator' && reason.code !== 'host-failed')) return reason
  const node: NodeId | undefined =
    reason.node ?? (position === undefined ? roster.find((_, at) => hasBit(failed, at)) : roster[Number(position) - 1])
  const detail = reason.detail
    .slice(lead.length)
    .replace(FAILURE_PREFIX, '')
    .replace(/; there is no (image before it|way back past) .*$/, '')
  return node === undefined ? reason : { code: 'host-failed', node, detail }
}

/** Why a rollout is in its phase. */
export const causeOf = (app: AppState, plan: Plan | undefined): Reason =>
  plan === undefined ? app.reason : withFailedHost(app, plan)

export function describeReason({ code, node, detail, result }: Reason, nameOf: NameOf = UNNAMED): string {
  if (result !== undefined && node !== undefined)
    return `the preDeploy or one-shot command on ${nameOf(node)} ${describeResult(result)}`
  if (code === 'soaking') return 'the hosts that were updated must stay healthy'
  if (code === 'hosts-lost')
    return 'too many hosts were lost during or after their update; the image may be deployed again, since the cause is unknown'
  if (code === 'stack-failed')
    return detail === '' ? 'the deploy of its stack was undone' : `${detail} failed in the same deploy`
  if (code === 'no-host') return "none of the rollout's hosts became healthy with the new image"
  return code === 'host-failed' && node !== undefined ? `${nameOf(node)} failed: ${detail}` : detail
}

const MAX_NAMED = 5

export const describeWait = (apps: readonly string[]): string =>
  `waiting for ${apps.slice(0, MAX_NAMED).join(', ')}${apps.length > MAX_NAMED ? ` and ${apps.length - MAX_NAMED} more` : ''}`

/** Like `describeReason` for a current rollout, but adds details from its plan, such as the wave and the soak time. */
export function describePhase(app: AppState, plan: Plan | undefined, nameOf: NameOf = UNNAMED): string {
  if (app.waitsFor !== undefined && app.phase !== 'paused') return describeWait(app.waitsFor)
  const cause = causeOf(app, plan)
  const text = describeReason(cause, nameOf)
  if (plan === undefined) return text
  if (cause.code === 'soaking') {
    const wave = plan.canary > 0 ? 'the canaries' : `wave ${app.wave + 1} of ${plan.waves.length}`
    return `${isLastStage(app, plan) ? 'all nodes' : wave} must stay healthy for ${soakOf(app, plan) / 1000} s`
  }
  if (cause.code !== 'host-failed' || cause.node === undefined) return text
  const isCanary = nameOf !== UNNAMED && plan.roster.slice(0, plan.canary).includes(cause.node)
  const outcome =
    rollbackImage(plan) === null ? `; ${cannotRollBack(plan)}${app.stopped ? ', so the app is stopped' : ''}` : ''
  return `${isCanary ? 'the canary ' : ''}${text}${outcome}`
}
