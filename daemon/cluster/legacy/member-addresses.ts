import type { MemberSnapshot } from '../../../membership/index.ts'
import { bridgesLast } from '../../network/index.ts'

/**
 * Puts a member's most useful address first. Version 0.1, which does not announce `releases`, lists its addresses in
 * the kernel's order, so a container bridge may lead. Later versions order their own.
 */
export function withRealAddressFirst(member: MemberSnapshot): MemberSnapshot {
  if (member.addresses.length < 2 || member.features.includes('releases')) return member
  return { ...member, addresses: bridgesLast(member.addresses) }
}
