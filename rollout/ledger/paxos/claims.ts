import type { NodeId } from '../../../protocol/index.ts'
import type { LedgerValue } from '../state/value.ts'
import { majorityOf } from '../voters/selection.ts'
import { isNewer } from './position.ts'

/** A member's report of who a group's voters are, in the form of a ledger value. */
export interface Claim {
  readonly from: NodeId
  readonly value: LedgerValue
}

export interface ClaimContext {
  /** The newest voter set that this node knows. */
  readonly voters: readonly NodeId[]
  readonly epoch: number
  /** This node is not in `voters`, and has seen no ledger value since it started. */
  readonly isNew: boolean
  isAlive(node: NodeId): boolean
  /**
   * True once every member that was asked who the voters are has answered or timed out. This includes the voters named
   * in the answers.
   */
  readonly isComplete: boolean
}

/**
 * Picks the newest trustworthy ledger value, if any, from members' reports of who the voters are. A single member must
 * not be able to declare itself the voter, even to a partitioned host. A report that names new voters is therefore
 * trusted only if:
 * - it comes from a known voter, or
 * - two members make it, and either this host is new (see `isNew`) or the known voters have no live majority, or
 * - no other report contradicts it, this host is new, and the known voters are gone.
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

/** The maximum number of versions by which a gossiped value can plausibly be ahead of the cached value. */
export const MAX_VERSION_JUMP = 10_000

export interface TrustContext extends Pick<ClaimContext, 'voters' | 'epoch'> {
  readonly cached: LedgerValue | undefined
  isOldRelease(node: NodeId): boolean
}

/**
 * Whether a gossiped ledger value may be cached. Hosts rely on the cache to install images and find the voters, so the
 * sender must normally be a voter. While any voter runs fleetd 0.1, every member may write to the ledger, so a value
 * from any member is accepted if it is for the known epoch.
 */
export function isTrustedValue({ from, value }: Claim, context: TrustContext): boolean {
  const { voters, epoch, cached = value, isOldRelease } = context
  if (voters.includes(from)) return true
  const isSameEpoch = value.epoch === epoch && value.voters.join() === voters.join()
  return voters.some(isOldRelease) && isSameEpoch && value.version - cached.version <= MAX_VERSION_JUMP
}
