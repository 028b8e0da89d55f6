import * as z from 'zod'
import { fields, type Millis, millis, type NodeId, sha256 } from '../../../protocol/index.ts'

/** Why a slot must be reinstalled, now or later. Stored state and the API list these as `marks`. */
export const taintSchema = z.object({
  /**
   * `manual`: set by an operator. `drift`: the slot differs from its image. `hotfix`: it was opened for manual changes.
   * `age`: it has run too long. `promise`: a host promise is broken and repairs failed.
   */
  why: z.enum(['manual', 'drift', 'hotfix', 'age', 'promise']),
  reason: z.string().max(1024),
  /** The keys of the operators who set the taint; '' if the node set the taint itself. */
  by: z.string().max(512),
  at: fields.time,
  /** When the slot must be reinstalled: immediately, or when the hotfix expires. */
  due: fields.time,
})
export type Taint = z.infer<typeof taintSchema>

/** If a taint of the same kind exists, the new one replaces it and inherits its start time. */
export function withTaint(taints: readonly Taint[], taint: Taint): Taint[] {
  const before = taints.find(({ why }) => why === taint.why)
  const others = taints.filter(({ why }) => why !== taint.why)
  return [...others, { ...taint, at: before?.at ?? taint.at }]
}

/** The kinds of taint to publish to other members, deduplicated and sorted. */
export const taintsOf = (taints: readonly Taint[]): string[] => [...new Set(taints.map(({ why }) => why))].sort()

/** Merges a slot's taints into one input for the replacement state machine; null if there are none. */
export function reinstallFor(
  taints: readonly Taint[],
  now: Millis,
): { reason: string; due: boolean; ordered: boolean } | null {
  if (taints.length === 0) return null
  // An unexpired hotfix allows manual changes to the slot. It postpones the reinstalls that the node itself asked for
  // (`by` is empty), but not those that operators ordered.
  const isOpen = taints.some(({ why, due }) => why === 'hotfix' && due > now)
  const due = taints.filter(taint => taint.due <= now && (!isOpen || taint.by !== ''))
  return {
    reason: taints.map(({ why, reason }) => `${why}: ${reason}`).join('; '),
    due: due.length > 0,
    ordered: due.some(({ by }) => by !== ''),
  }
}

/** The next future time at which one of these taints requires the slot to be reinstalled. */
export function nextDue(taints: readonly Taint[], now: Millis): Millis | undefined {
  const ahead = taints.map(({ due }) => due).filter(due => due > now)
  return ahead.length === 0 ? undefined : millis(Math.min(...ahead))
}

/**
 * Returns when a slot activated at `since` reaches `maxAge`. A hash of node, layer and time shortens `maxAge` by up to
 * 10%, so that nodes updated together expire at different times and in varying order.
 */
export function tooOldAt(since: Millis, maxAge: number, node: NodeId, layer: string): Millis {
  const fraction = Number.parseInt(sha256(Buffer.from(`${node}\n${layer}\n${since}`)).slice(0, 8), 16) / 2 ** 32
  return millis(since + Math.round(maxAge * (1 - fraction / 10)))
}
