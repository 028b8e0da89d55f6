import type { NodeId } from '../../protocol/index.ts'
import { isNewer } from './position.ts'
import type { LedgerValue } from './value.ts'
import { majorityOf } from './voter-selection.ts'

/** A member's answer to the question who a group's voters are. */
export interface Claim {
  readonly from: NodeId
  readonly value: LedgerValue
}

export interface ClaimContext {
  /** The voters of the newest epoch that the asker knows. */
  readonly voters: readonly NodeId[]
  readonly epoch: number
  /** The asker is none of those voters, and has had no value of the ledger since it started. */
  readonly isNew: boolean
  isAlive(node: NodeId): boolean
  /** Every member that was asked, including the voters that the claims name, has answered or timed out. */
  readonly isComplete: boolean
}

/**
 * The newest value whose voters can be believed, if any. One member must not be able to name itself the voter, even to a
 * host that is cut off. So a claim needs a known voter behind it, or a second member if the known voters have no live
 * majority. A new host may know only voters that are long gone, and then takes one member's word if nobody contradicts it.
 */
export function credibleClaim(claims: readonly Claim[], context: ClaimContext): LedgerValue | undefined {
  const { voters, epoch, isNew, isAlive, isComplete } = context
  const hasMajority = (nodes: readonly NodeId[]): boolean => nodes.filter(isAlive).length >= majorityOf(nodes.length)
  const takesSecondMember = isNew || !hasMajority(voters)
  const isBacked = ({ from, value }: Claim): boolean =>
    voters.includes(from) ||
    (value.epoch === epoch && value.voters.join() === voters.join()) ||
    (takesSecondMember && claims.some(other => other.from !== from && namesSameVoters(other.value, value)))
  const backed = claims.filter(isBacked).map(({ value }) => value)
  const newest = backed.reduce<LedgerValue | undefined>((a, b) => (a === undefined || isNewer(b, a) ? b : a), undefined)
  if (!isNew || !isComplete || hasMajority(newest?.voters ?? voters)) return newest
  const lone = claims.filter(claim => !isBacked(claim) && claim.value.epoch > (newest?.epoch ?? epoch))
  const living = lone.filter(({ value }) => value.voters.some(isAlive))
  const [only, ...others] = living.length > 0 ? living : lone
  return only !== undefined && others.length === 0 ? only.value : newest
}

const namesSameVoters = (a: LedgerValue, b: LedgerValue): boolean =>
  a.epoch === b.epoch && a.voters.join() === b.voters.join()

/** How many versions a notice may be ahead of the cached value and still be plausible. */
export const MAX_VERSION_JUMP = 10_000

export interface NoticeContext extends Pick<ClaimContext, 'voters' | 'epoch'> {
  readonly cached: LedgerValue | undefined
  isOldRelease(node: NodeId): boolean
}

/**
 * Hosts install a target and ask voters on the strength of a cached value, so only a voter's notice is cached. While a
 * voter runs fleetd 0.1, any member may have written a value of the known epoch.
 */
export function isTrustedNotice({ from, value }: Claim, context: NoticeContext): boolean {
  const { voters, epoch, cached = value, isOldRelease } = context
  if (voters.includes(from)) return true
  const isSameEpoch = value.epoch === epoch && value.voters.join() === voters.join()
  return voters.some(isOldRelease) && isSameEpoch && value.version - cached.version <= MAX_VERSION_JUMP
}
