import {
  type Authority,
  type Digest,
  genesisVotersOf,
  type Handover,
  type NodeId,
  nodeSigner,
  type Statement,
} from '../../../protocol/index.ts'
import { genesis } from '../single-rollout/value.ts'
import type { LedgerValue } from '../state/value.ts'

// The first voter, at first the fleet's founder, is the only voter of every ledger that has not begun. So it can pass
// that role on without a vote, by signing a handover.

export type Handovers = readonly Statement<Handover>[]

/** Limits on the number and total size of handovers, so that they all fit in one request. */
export const MAX_HANDOVERS = 2_000
const MAX_TOTAL_BYTES = 900 * 1024

function onlyGenesisVoter(authority: Authority, group: string): NodeId | undefined {
  const voters = genesisVotersOf(authority, group)
  return voters?.length === 1 ? voters[0] : undefined
}

/**
 * Returns the node that is the sole voter when a group's ledger is created: the last node that was handed this role, or
 * else the policy's default voter. Without a handover, returns undefined unless the policy names exactly one.
 */
export const firstVoter = (authority: Authority, chain: Handovers): NodeId | undefined =>
  chain.at(-1)?.body.heir ?? onlyGenesisVoter(authority, '*')

/** The id that each member reports for the Nth handover. Null if it knows no such handover or did not answer. */
type Witnesses = ReadonlyMap<NodeId, Digest | null>

/**
 * Whether other members confirm a handover. At least two must report it, and more than report any competing handover.
 * If only one member was asked, that member's report is enough.
 */
function isVouchedFor({ revoked }: Authority, id: Digest, witnesses: Witnesses): boolean {
  const answers = [...witnesses].filter(([node]) => !revoked.has(node)).map(([, answer]) => answer)
  const count = (wanted: Digest): number => answers.filter(answer => answer === wanted).length
  if (count(id) < 2) return answers.length === 1 && answers[0] === id
  return answers.every(rival => rival === null || rival === id || count(rival) < count(id))
}

/**
 * Whether `next` validly extends the chain. A handover signed with a revoked key counts only if other members confirm
 * it, because a thief could backdate the signature.
 */
export function mayExtend(
  authority: Authority,
  chain: Handovers,
  next: Statement<Handover>,
  witnesses: Witnesses = new Map(),
): boolean {
  const signer = nodeSigner(next)
  return (
    signer === firstVoter(authority, chain) &&
    (!authority.revoked.has(signer) || isVouchedFor(authority, next.id, witnesses)) &&
    next.body.previous === (chain.at(-1)?.id ?? null) &&
    chain.length < MAX_HANDOVERS &&
    chain.reduce((sum, { bytes }) => sum + bytes.byteLength, next.bytes.byteLength) <= MAX_TOTAL_BYTES
  )
}

/**
 * Returns a ledger's initial value after the founder has passed on its role as first voter. Each handover advances the
 * epoch and version as a voter change would. Undefined if no handover applies to the group.
 */
export function inheritedValue(authority: Authority, chain: Handovers, group: string): LedgerValue | undefined {
  const begunAt = chain.findIndex(({ body }) => body.except.includes(group))
  const moves = begunAt < 0 ? chain.length : begunAt
  if (moves === 0 || onlyGenesisVoter(authority, group) !== firstVoter(authority, [])) return undefined
  return { ...genesis(group, [chain[moves - 1]!.body.heir]), epoch: 1 + moves, version: 2 * moves }
}
