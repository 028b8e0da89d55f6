import * as z from 'zod'
import type { NodeId } from '../identity/ids.ts'
import { LIMITS } from '../limits.ts'
import { counter, digest, label, nodeId, reason, recordOf, time } from './fields.ts'
import type { StatementKind } from './statement.ts'

/**
 * The number of ledger epochs in an era, the span between two recoveries. A new ledger starts at epoch 1, and normally
 * a majority of voters moves it to the next epoch. If that majority is lost, an operator's recovery jumps to an epoch
 * in a new era. An epoch's era is `floor(epoch / ERA)`.
 */
export const ERA = 1_000_000
export const eraOf = (epoch: number): number => Math.floor(epoch / ERA)

/**
 * A placeholder node id, derived from the all-zero key. If no voter was lost, a recovery lists this id in `lost`,
 * because fleetd 0.1 rejects an empty list.
 */
export const NO_NODE = '12D3KooW9pNAk8aiBuGVQtWRdbkLmo5qVL3e2h5UxbN2Nz9ttwiw' as NodeId

/** An operator declares a group's voter majority permanently lost, and gives the state that the ledger resumes from. */
export const recoverySchema = z
  .object({
    group: label,
    /**
     * The first epoch of the recovered ledger. It is random, so that two independent recoveries get different epochs.
     * The recovery with the higher epoch wins.
     */
    epoch: z.number().int().min(ERA).max(Number.MAX_SAFE_INTEGER),
    voters: z.array(nodeId).min(1).max(7),
    /** The lost voters. The recovery writes them off, so they get no more permits. */
    lost: z.array(nodeId).min(1).max(7),
    /**
     * Every group member that might be out of service. The recovered ledger starts with a permit for each of them. A
     * member releases its permit after seeing the recovery, as soon as it is in service.
     */
    members: z.array(z.object({ node: nodeId, zone: label })).max(LIMITS.recoveredMembers),
    /** The recovered ledger's version. Numbering continues from the newest version known before the recovery. */
    version: counter,
    /** Higher than any known generation, so that no earlier plan can start again. */
    generation: z.number().int().min(1),
    /** The next permit token, set far above any known token. */
    nextToken: z.number().int().min(1),
    targets: recordOf(label, digest, 256),
    denied: z.array(digest).max(64),
    fenced: z.array(nodeId).max(256),
    /** Fingerprints of older entries that no longer fit in `denied` and `fenced`. fleetd 0.1 ignores them. */
    overflow: z.object({ denied: z.base64(), fenced: z.base64() }).optional(),
    /** The encoded state of all apps. Present only for a ledger in the per-app format. */
    apps: z.base64().optional(),
    at: time,
    reason,
  })
  .refine(
    ({ voters }) => voters.length % 2 === 1 && new Set(voters).size === voters.length,
    'expected an odd number of distinct voters',
  )
  .refine(
    ({ voters, lost }) => voters.every(node => !lost.includes(node)),
    'a lost voter cannot be one of the new voters',
  )
  .refine(
    ({ lost, fenced }) => lost.every(node => fenced.includes(node)),
    'the recovery must write off every lost voter',
  )
  .refine(
    ({ members, fenced }) =>
      new Set(members.map(({ node }) => node)).size === members.length &&
      members.every(({ node }) => !fenced.includes(node)),
    "the recovery's member list must not contain duplicates or written-off nodes",
  )
export type Recovery = z.infer<typeof recoverySchema>
export const RECOVERY: StatementKind<Recovery> = {
  domain: 'fleetd/recovery/1',
  schema: recoverySchema,
  maxBytes: LIMITS.recovery,
}
