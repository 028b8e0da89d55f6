// Who reports alerts and who sends them. Both follow from the member list alone, so they need no quorum.
import { capabilitiesOf, isReachable, withoutSuperseded } from '../../protocol/index.ts'
import type { WatchedMember } from './troubles/trouble.ts'

type Candidate = Pick<WatchedMember, 'id' | 'name' | 'status' | 'class' | 'features' | 'troubles'>

export const takesPart = (member: Candidate | undefined): boolean =>
  isReachable(member) && member!.class !== 'intermittent' && capabilitiesOf(member).sendsAlerts

export const isDiskFull = ({ troubles = [] }: Candidate): boolean => troubles.some(({ kind }) => kind === 'disk')

/** A host whose disk is nearly full comes last, since an event must be on disk before it is sent. */
export const inTurnOrder = <T extends Candidate>(members: readonly T[]): T[] =>
  members.filter(takesPart).sort((a, b) => Number(isDiskFull(a)) - Number(isDiskFull(b)) || (a.id < b.id ? -1 : 1))

/** Whether this host reaches at most half of the hosts that should be up. If so, it may be the one that is cut off. */
export function isInMinority(members: readonly Candidate[]): boolean {
  const expected = withoutSuperseded(members).filter(each => each.class !== 'intermittent' && each.status !== 'left')
  return 2 * expected.filter(isReachable).length <= expected.length
}
