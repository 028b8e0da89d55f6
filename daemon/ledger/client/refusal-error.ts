import { FleetError, type NodeId } from '../../../protocol/index.ts'
import type { AppState, Refusal } from '../../../rollout/index.ts'

/** Converts a ledger's refusal into an error. The code `conflict` means that a later retry may succeed. */
export function refusalError(what: string, refusal: Refusal, app: Pick<AppState, 'generation' | 'phase'>): FleetError {
  const detail = { generation: app.generation, phase: app.phase, refused: refusal.refused }
  switch (refusal.refused) {
    case 'conflict':
    case 'stale':
    case 'phase':
      return new FleetError('conflict', `${what}: ${refusal.reason}`, { detail })
    default:
      return new FleetError('refused', `${what}: ${refusal.reason}`, { detail })
  }
}

/** The error for a node that tries to draft a recovery before it has received the latest one. */
export const alreadyRecoveredError = (group: string, by: NodeId): FleetError =>
  new FleetError(
    'refused',
    `the ledger of group ${group} has already been recovered, according to node ${by}; wait until the signed recovery reaches this host`,
  )
