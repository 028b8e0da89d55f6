import type { AuditEntry } from '../../protocol/index.ts'

/** The audit entries that led to a change, from the effect back to the first cause. */
export interface Cause {
  /** Null if the change concerns the whole node. */
  readonly layer: string | null
  readonly steps: readonly AuditEntry[]
}

/** The kinds of audit entry that describe the node's condition, rather than a step in replacing an image. */
const TAINT_KINDS: readonly string[] = ['taint', 'drift', 'hotfix', 'promise', 'repair']

/**
 * Finds the audit entries that explain each layer's image and each taint. An update's entries name its permit and plan,
 * and the plan's entry names the signers and their reason.
 */
export function causesOf(entries: readonly AuditEntry[], layers: readonly string[]): Cause[] {
  return [
    ...layers.flatMap(layer => causeOfLayer(entries, layer) ?? []),
    ...causeOfTaints(entries).map(steps => ({ layer: steps[0]!.detail.layer ?? null, steps })),
  ]
}

function causeOfLayer(entries: readonly AuditEntry[], layer: string): Cause | undefined {
  const change = entries.findLast(
    entry => (entry.kind === 'activated' || entry.kind === 'rolled-back') && entry.detail.layer === layer,
  )
  if (change === undefined) return undefined
  const { token, plan, generation } = change.detail
  const group = entries.findLast(entry => entry.kind === 'plan-accepted' && entry.detail.plan === plan)?.subject
  const taints = taintsBehind(entries, change)
  const belongs = (entry: AuditEntry): boolean => {
    switch (entry.kind) {
      case 'permit-taken':
      case 'permit-returned':
      case 'staged':
      case 'activated':
      case 'healthy':
      case 'rolled-back':
        return entry.detail.layer === layer && entry.detail.plan === plan && (entry.detail.token ?? token) === token
      case 'plan-accepted':
        return plan !== undefined && entry.detail.plan === plan
      case 'order-accepted':
      case 'rollout-phase':
        return group !== undefined && entry.subject === group && entry.detail.generation === generation
      default:
        return taints.includes(entry)
    }
  }
  const steps = entries.filter(belongs).toReversed()
  return { layer, steps: steps.length === 0 ? [change] : steps }
}

/** Returns the layer's taints that were unresolved when `change` reinstalled its image. Empty for any other change. */
function taintsBehind(entries: readonly AuditEntry[], change: AuditEntry): AuditEntry[] {
  const { layer, image, from } = change.detail
  if (image !== from) return []
  const earlier = entries.filter(({ seq, detail }) => seq < change.seq && detail.layer === layer)
  return causeOfTaints(earlier).flat()
}

/** Collects the entries of each unresolved taint (per layer) and each broken host promise, newest first. */
function causeOfTaints(entries: readonly AuditEntry[]): AuditEntry[][] {
  const open = new Map<string, AuditEntry[]>()
  for (const entry of entries) {
    if (!TAINT_KINDS.includes(entry.kind)) continue
    const { promise, layer = '' } = entry.detail
    const key = promise === undefined ? layer : `promise ${promise}`
    if (entry.detail.state === 'over') open.delete(key)
    else open.set(key, [entry, ...(open.get(key) ?? [])].slice(0, 16))
  }
  return [...open.values()]
}
