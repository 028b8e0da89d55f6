import { AGENT_LAYER, type NodeId } from '../../protocol/index.ts'
import { coversHost } from '../ledger/state/state.ts'
import type { LedgerValue } from '../ledger/state/value.ts'

/** How long a host may be down under a permit before that counts as a fault. */
const MAX_REBOOT_MS = 15 * 60_000

/** Whether a host may be down for now, for a reboot, a new system or a new fleetd. `now` is on the wall clock. */
export const mayBeRebooting = ({ permits }: Pick<LedgerValue, 'permits'>, node: NodeId, now: number): boolean =>
  permits.some(
    permit =>
      permit.node === node &&
      permit.kind !== 'recover' &&
      (coversHost(permit) || permit.app === AGENT_LAYER) &&
      now - permit.since <= MAX_REBOOT_MS,
  )
