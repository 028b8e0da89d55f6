import type { MemberSnapshot } from '../../../membership/index.ts'
import { capabilitiesOf, isReachable } from '../../../protocol/index.ts'
import { isWrittenOff, type LedgerValue } from '../../../rollout/index.ts'

export type Member = Pick<MemberSnapshot, 'id' | 'name' | 'group' | 'features' | 'layers'> & { readonly status: string }

/**
 * Names the hosts that use this ledger but cannot read the per-app format. Checks the group's members and voters, and
 * also every other live member, since an operator may deploy to the group through any of them.
 */
export function hostsTooOld(value: LedgerValue, members: readonly Member[]): string[] {
  const needsLedger = ({ id, group, status }: Member): boolean =>
    value.voters.includes(id) ||
    (!isWrittenOff(value, id) && (isReachable({ status }) || (group === value.group && status !== 'left')))
  const unlisted = value.voters.filter(voter => !members.some(({ id }) => id === voter))
  return [
    ...members
      .filter(member => !capabilitiesOf(member).readsPerAppLedger && needsLedger(member))
      .map(({ name }) => name),
    ...unlisted,
  ]
}
