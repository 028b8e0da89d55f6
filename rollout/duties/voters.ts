import { isReachable, type NodeId } from '../../protocol/index.ts'
import { majorityOf } from '../ledger/voters/selection.ts'
import type { DutyView } from './duty.ts'

export const isVoter = ({ value, self }: DutyView): boolean => value.voters.includes(self)

export const liveVoters = ({ value, members }: DutyView): NodeId[] =>
  value.voters.filter(voter => members.find(voter)?.status === 'alive')

/** Without a majority this voter may be the one that is cut off, and to such a voter every other host looks gone. */
export const reachesMajority = ({ value: { voters }, members }: DutyView): boolean =>
  voters.filter(voter => isReachable(members.find(voter))).length >= majorityOf(voters.length)

/** Like `reachesMajority`, but a suspect voter does not count. */
export const hasLiveMajority = (view: DutyView): boolean =>
  liveVoters(view).length >= majorityOf(view.value.voters.length)
