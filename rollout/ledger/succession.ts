import {
  type Authority,
  type Digest,
  genesisVotersOf,
  type Handover,
  type NodeId,
  nodeSigner,
  type Statement,
} from '../../protocol/index.ts'
import { genesis } from './apply.ts'
import type { LedgerValue } from './value.ts'

// The fleet's founder is the only initial voter of every ledger that has not started yet, and so needs no other votes
// to choose its successor. One handover statement names that successor for all such ledgers.

export type Handovers = readonly Statement<Handover>[]

/** Limits on the length and size of the handover chain, so that the whole chain fits in one request. */
export const MAX_HANDOVERS = 2_000
const MAX_TOTAL_BYTES = 900 * 1024

function onlyGenesisVoter(authority: Authority, group: string): NodeId | undefined {
  const voters = genesisVotersOf(authority, group)
  return voters?.length === 1 ? voters[0] : undefined
}

/** Returns the initial voter of new ledgers. Undefined if the policy names no default voter, or several. */
export const firstVoter = (authority: Authority, chain: Handovers): NodeId | undefined =>
  chain.at(-1)?.body.heir ?? onlyGenesisVoter(authority, '*')

/**
 * The handover id that each member reports for one position in the chain. Null if the member has no handover at that
 * position or did not answer.
 */
type Witnesses = ReadonlyMap<NodeId, Digest | null>

/**
 * Whether other members confirm a handover. It needs at least two reports, and more reports than any competing
 * handover. If only one member was asked, that member's report is enough.
 */
function isVouchedFor({ revoked }: Authority, id: Digest, witnesses: Witnesses): boolean {
  const answers = [...witnesses].filter(([node]) => !revoked.has(node)).map(([, answer]) => answer)
  const count = (wanted: Digest): number => answers.filter(answer => answer === wanted).length
  if (count(id) < 2) return answers.length === 1 && answers[0] === id
  return answers.every(rival => rival === null || rival === id || count(rival) < count(id))
}

/**
 * Whether `next` validly extends the handover chain. A handover signed with a revoked key counts only if other members
 * confirm it, because someone who stole the key could backdate the signature.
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

/** Returns a group's initial value as if each handover had been a `reconfigure`. Undefined if no handover applies. */
export function inheritedValue(authority: Authority, chain: Handovers, group: string): LedgerValue | undefined {
  const begunAt = chain.findIndex(({ body }) => body.except.includes(group))
  const moves = begunAt < 0 ? chain.length : begunAt
  if (moves === 0 || onlyGenesisVoter(authority, group) !== firstVoter(authority, [])) return undefined
  return { ...genesis(group, [chain[moves - 1]!.body.heir]), epoch: 1 + moves, version: 2 * moves }
}
