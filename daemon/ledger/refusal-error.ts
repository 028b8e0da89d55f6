import { FleetError } from '../../protocol/index.ts'
import type { LedgerValue, Refusal } from '../../rollout/index.ts'

/** What a ledger refused, as an error: `conflict` where it may be asked again when something else is over. */
export function refusalError(what: string, refusal: Refusal, value: LedgerValue): FleetError {
  const detail = { generation: value.generation, phase: value.phase, refused: refusal.refused }
  switch (refusal.refused) {
    case 'conflict':
    case 'stale':
    case 'phase':
      return new FleetError('conflict', `${what}: ${refusal.reason}`, { detail })
    default:
      return new FleetError('refused', `${what}: ${refusal.reason}`, { detail })
  }
}
