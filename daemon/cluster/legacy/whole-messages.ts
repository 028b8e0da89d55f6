import type { MemberSnapshot } from '../../../membership/index.ts'
import { capabilitiesOfMembers } from '../../../protocol/index.ts'

/**
 * True if every member supports delta-encoded gossip, which fleetd 0.1 and 0.2 do not. While this is false, ledger
 * values, health reports and audit heads are gossiped in full.
 */
export const takeDeltas = (members: readonly Pick<MemberSnapshot, 'status' | 'features'>[]): boolean =>
  capabilitiesOfMembers(members).allHave('takesDeltas')
