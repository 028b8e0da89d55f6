import type { MemberSnapshot } from '../../../membership/index.ts'
import { bridgesLast } from '../../network/index.ts'

/**
 * Moves a fleetd 0.1 member's container bridge addresses to the end, because that version lists addresses in the
 * kernel's order. Later versions, recognised by the `releases` feature, sort their own addresses.
 */
export function withRealAddressFirst(member: MemberSnapshot): MemberSnapshot {
  if (member.addresses.length < 2 || member.features.includes('releases')) return member
  return { ...member, addresses: bridgesLast(member.addresses) }
}
