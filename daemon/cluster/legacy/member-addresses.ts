import type { MemberSnapshot } from '../../../membership/index.ts'
import { capabilitiesOf } from '../../../protocol/index.ts'
import { bridgesLast } from '../../network/index.ts'

/**
 * Moves container bridge addresses to the end of a fleetd 0.1 member's address list, which that version leaves in the
 * kernel's order. Later versions sort their own addresses.
 */
export function withRealAddressFirst(member: MemberSnapshot): MemberSnapshot {
  if (member.addresses.length < 2 || capabilitiesOf(member).sortsAddresses) return member
  return { ...member, addresses: bridgesLast(member.addresses) }
}
