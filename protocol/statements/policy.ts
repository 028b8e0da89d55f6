import * as z from 'zod'
import { LIMITS } from '../limits.ts'
import { openObject } from '../newer.ts'
import type { StatementKind } from '../statement.ts'
import { counter, digest, label, nodeId, publicKey, recordOf } from './fields.ts'
import { secretName } from './secret.ts'

/** Longer than a host may act on a permit that it has read. */
export const MIN_RECLAIM_AFTER_MS = 10_000

export const policyGroupSchema = openObject({
  /** The most members that may be voluntarily down at once, whatever a plan asks: a count or `"25%"` of the group. Absent: the plan alone decides. */
  maxUnavailable: z.union([z.number().int().min(1), z.string().regex(/^(100|[1-9]?[0-9])%$/)]).optional(),
  /** Each host of the group needs an operator's consent before it is replaced. */
  protected: z.boolean().optional(),
  /** Milliseconds after which a failed host loses its permits and stops counting against budgets. Absent: never. */
  reclaimAfter: counter.min(MIN_RECLAIM_AFTER_MS).optional(),
  /** The voters that the group's ledger starts with. Odd in number; they are replaced and added to through the ledger itself. */
  genesisVoters: z
    .array(nodeId)
    .min(1)
    .max(7)
    .refine(voters => voters.length % 2 === 1, 'expected an odd number of voters')
    .refine(voters => new Set(voters).size === voters.length, 'the genesis voters name a node twice'),
})

/** A key that may deploy some apps to some groups, and do nothing else. */
export const deployerSchema = openObject({
  key: publicKey,
  /** The names of the releases that it may sign, and of the layers that they may run in. */
  apps: z.array(label).min(1).max(64),
  groups: z.array(label).min(1).max(64),
  /** The secrets that its releases may use. A deployer can read them through the program that it deploys. */
  secrets: z.array(secretName).max(256).default([]),
})
export type Deployer = z.infer<typeof deployerSchema>

/**
 * The root of trust. Policy 1 names the fleet: the fleet id is its digest. Policy N+1 counts only when signed by the
 * threshold of policy N's operators and by the threshold of its own (the two-sided root rotation of TUF, spec §5.3).
 */
export const policySchema = openObject({
  version: z.number().int().min(1),
  /** The digest of the policy before; null for policy 1. */
  previous: digest.nullable(),
  operators: z.array(publicKey).min(1).max(16),
  /** How many operators must sign a policy, and a plan. */
  threshold: z.number().int().min(1).max(16),
  /** Keys that may endorse images. */
  publishers: z.array(publicKey).max(64),
  /** A key may have several entries. Each is a grant of its own: they do not combine. */
  deployers: z.array(deployerSchema).max(64).optional(),
  /** Which nodes' registries (`--oci`) accept pushes: all members (the default), or those with a publisher's key. */
  pushes: z.enum(['members', 'publishers']).optional(),
  /** Voters refuse orders that come without their signature, as those of fleetd 0.1 do. */
  signedOrders: z.boolean().optional(),
  /** Budgets by group; `*` holds for groups that are not named. */
  groups: recordOf(z.union([label, z.literal('*')]), policyGroupSchema, 1024),
  /** Distinguishes fleets that were made from the same keys. */
  nonce: counter,
})
export type Policy = z.infer<typeof policySchema>

export const POLICY: StatementKind<Policy> = {
  domain: 'fleetd/policy/1',
  schema: policySchema,
  maxBytes: LIMITS.policy,
}
