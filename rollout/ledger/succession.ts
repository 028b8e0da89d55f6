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

// The founder is the only voter of every ledger that has not begun, so it alone decides their next epoch. A handover is
// that decision for all of them at once.

export type Handovers = readonly Statement<Handover>[]

/** All handovers fit in one request. */
export const MAX_HANDOVERS = 2_000
const MAX_TOTAL_BYTES = 900 * 1024

function onlyGenesisVoter(authority: Authority, group: string): NodeId | undefined {
  const voters = genesisVotersOf(authority, group)
  return voters?.length === 1 ? voters[0] : undefined
}

/** The node that begins new ledgers. Undefined if the policy leaves that to no node, or to several. */
export const firstVoter = (authority: Authority, chain: Handovers): NodeId | undefined =>
  chain.at(-1)?.body.heir ?? onlyGenesisVoter(authority, '*')

/** The handover that each member holds at one position. Null if it denies that there is one, or is silent. */
type Witnesses = ReadonlyMap<NodeId, Digest | null>

/** As for a claim about the voters, it takes two members, or one that nobody contradicts. */
function isVouchedFor({ revoked }: Authority, id: Digest, witnesses: Witnesses): boolean {
  const answers = [...witnesses].filter(([node]) => !revoked.has(node)).map(([, answer]) => answer)
  const count = (wanted: Digest): number => answers.filter(answer => answer === wanted).length
  if (count(id) < 2) return answers.length === 1 && answers[0] === id
  return answers.every(rival => rival === null || rival === id || count(rival) < count(id))
}

/** A revoked key may be stolen and can backdate what it signs, so its handover counts only if members vouch for it. */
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

/** The value that one `reconfigure` for each handover would have led to. Undefined if none applies to the group. */
export function inheritedValue(authority: Authority, chain: Handovers, group: string): LedgerValue | undefined {
  const begunAt = chain.findIndex(({ body }) => body.except.includes(group))
  const moves = begunAt < 0 ? chain.length : begunAt
  if (moves === 0 || onlyGenesisVoter(authority, group) !== firstVoter(authority, [])) return undefined
  return { ...genesis(group, [chain[moves - 1]!.body.heir]), epoch: 1 + moves, version: 2 * moves }
}
