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
  isAlive(node: NodeId): boolean
  /** Every member that was asked, including the voters that the claims name, has answered or timed out. */
  readonly isComplete: boolean
}

/**
 * The newest value whose voters can be believed, if any. One member must not be able to name itself the voter. So a claim
 * needs a known voter or a second member behind it, unless the known voters are gone and nobody says otherwise.
 */
export function credibleClaim(claims: readonly Claim[], context: ClaimContext): LedgerValue | undefined {
  const { voters, epoch, isAlive, isComplete } = context
  const isBacked = ({ from, value }: Claim): boolean =>
    voters.includes(from) ||
    (value.epoch === epoch && value.voters.join() === voters.join()) ||
    claims.some(other => other.from !== from && namesSameVoters(other.value, value))
  const backed = claims.filter(isBacked).map(({ value }) => value)
  const newest = backed.reduce<LedgerValue | undefined>((a, b) => (a === undefined || isNewer(b, a) ? b : a), undefined)
  const current = newest?.voters ?? voters
  if (!isComplete || current.filter(isAlive).length >= majorityOf(current.length)) return newest
  const lone = claims.filter(claim => !isBacked(claim) && claim.value.epoch > (newest?.epoch ?? epoch))
  const living = lone.filter(({ value }) => value.voters.some(isAlive))
  const [only, ...others] = living.length > 0 ? living : lone
  return only !== undefined && others.length === 0 ? only.value : newest
}

const namesSameVoters = (a: LedgerValue, b: LedgerValue): boolean =>
  a.epoch === b.epoch && a.voters.join() === b.voters.join()
