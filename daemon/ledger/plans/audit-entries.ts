import {
  type Digest,
  type ErrorCode,
  idOf,
  type Order,
  type Plan,
  type Statement,
  sha256,
  toFleetError,
} from '../../../protocol/index.ts'
import type { AppState } from '../../../rollout/index.ts'
import type { AuditWriter } from '../../cluster/audit/index.ts'

/** Error codes that mean the request was neither accepted nor refused, so it may be submitted again. */
const NOT_DECIDED: readonly ErrorCode[] = ['no-quorum', 'timeout', 'unavailable', 'unclaimed', 'internal']

const signersOf = ({ signers }: Statement<unknown>): string => signers.join(' ')
const detailOf = (plan: Statement<Plan>): Record<string, string> => ({
  plan: plan.id,
  generation: `${plan.body.generation}`,
  layer: plan.body.layer,
  image: plan.body.image,
})
const because = (reason: string): string => (reason === '' ? '' : `: ${reason}`)

/** Audits a plan that the ledger has started. */
export function planAccepted(note: AuditWriter, plan: Statement<Plan>): void {
  const { group, generation, layer, version, roster, reason } = plan.body
  note({
    kind: 'plan-accepted',
    subject: group,
    by: signersOf(plan),
    text: `plan ${generation} updates layer ${layer} of ${roster.length} ${roster.length === 1 ? 'node' : 'nodes'} to ${version}${because(reason)}`,
    detail: detailOf(plan),
  })
}

/** Audits a refused plan. If verification failed, `plan` is undefined and only the plan's digest is recorded. */
export function planRefused(
  note: AuditWriter,
  bytes: Uint8Array,
  plan: Statement<Plan> | undefined,
  error: unknown,
): void {
  const { code, message } = toFleetError(error)
  note({
    kind: 'plan-refused',
    subject: plan?.body.group ?? '',
    by: plan === undefined ? '' : signersOf(plan),
    text: `${plan === undefined ? 'a plan' : `plan ${plan.body.generation}`} was ${NOT_DECIDED.includes(code) ? 'not taken' : 'refused'}: ${message}`,
    detail: plan === undefined ? { plan: digestOf(bytes), code } : { ...detailOf(plan), code },
    outsider: true,
  })
}

/** How many refusals are remembered, so that a plan which keeps arriving is audited once. */
const MAX_REMEMBERED = 256

/**
 * Returns a deduplicating `planRefused` for plans from peers, which audits each combination of plan and reason once.
 */
export function createRefusalAuditor(
  note: AuditWriter,
): (bytes: Uint8Array, plan: Statement<Plan> | undefined, error: unknown) => void {
  const audited = new Set<string>()
  return (bytes, plan, error) => {
    const key = `${plan?.id ?? sha256(bytes)} ${toFleetError(error).message}`
    if (audited.has(key)) return
    if (audited.size >= MAX_REMEMBERED) audited.delete(audited.values().next().value as string)
    audited.add(key)
    planRefused(note, bytes, plan, error)
  }
}

export function orderAccepted(note: AuditWriter, order: Statement<Order>, phase: string): void {
  const { group, generation, verb, node, reason } = order.body
  note({
    kind: 'order-accepted',
    subject: group,
    by: signersOf(order),
    text: `accepted the ${verb} order for generation ${generation}; the rollout is now in phase ${phase}${because(reason)}`,
    detail: { order: order.id, verb, generation: `${generation}`, ...(node === undefined ? {} : { node }) },
  })
}

export function orderRefused(
  note: AuditWriter,
  bytes: Uint8Array,
  order: Statement<Order> | undefined,
  error: unknown,
): void {
  const { code, message } = toFleetError(error)
  note({
    kind: 'order-refused',
    subject: order?.body.group ?? '',
    by: order === undefined ? '' : signersOf(order),
    text: `an order${order === undefined ? '' : ` to ${order.body.verb}`} was ${NOT_DECIDED.includes(code) ? 'not taken' : 'refused'}: ${message}`,
    detail: { order: order?.id ?? digestOf(bytes), code },
    outsider: true,
  })
}

export function phaseChanged(note: AuditWriter, app: AppState, reason: string): void {
  note({
    kind: 'rollout-phase',
    subject: app.group,
    text: `generation ${app.generation} is ${app.phase}${because(reason)}`,
    detail: {
      generation: `${app.generation}`,
      phase: app.phase,
      ...(app.plan === null ? {} : { plan: app.plan }),
    },
  })
}

function digestOf(bytes: Uint8Array): Digest | '' {
  try {
    return idOf(bytes)
  } catch {
    return ''
  }
}
