import * as z from 'zod'
import { openObject } from '../codec/newer.ts'
import { LIMITS } from '../limits.ts'
import { counter, digest, label, nodeId, publicKey, recordOf } from './fields.ts'
import { serviceName } from './member.ts'
import { secretName } from './secret.ts'
import type { StatementKind } from './statement.ts'

/** The minimum for `reclaimAfter`. It is longer than a host may rely on a permit without rereading the ledger. */
export const MIN_RECLAIM_AFTER_MS = 10_000

export const policyGroupSchema = openObject({
  /**
   * The maximum number of members that may be taken down at once, as a count or a share such as `"25%"`. It caps every
   * plan's budget. If absent, only the plan's budget applies.
   */
  maxUnavailable: z.union([z.number().int().min(1), z.string().regex(/^(100|[1-9]?[0-9])%$/)]).optional(),
  /** Each host of the group needs an operator's consent before it is replaced. */
  protected: z.boolean().optional(),
  /**
   * Milliseconds after which a failed host loses its permits and stops counting against budgets. If absent, failed
   * hosts are never reclaimed.
   */
  reclaimAfter: counter.min(MIN_RECLAIM_AFTER_MS).optional(),
  /** The initial voters of the group's ledger, odd in number. Later changes of voters go through the ledger. */
  genesisVoters: z
    .array(nodeId)
    .min(1)
    .max(7)
    .refine(voters => voters.length % 2 === 1, 'expected an odd number of voters')
    .refine(voters => new Set(voters).size === voters.length, 'genesisVoters lists the same node twice'),
})

/** A key that may deploy some apps to some groups, and do nothing else. */
export const deployerSchema = openObject({
  key: publicKey,
  /** The apps that the deployer may deploy. Both a release's name and its layer must be in this list. */
  apps: z.array(label).min(1).max(64),
  groups: z.array(label).min(1).max(64),
  /**
   * The secrets that the deployer's releases may use. In effect, the deployer can read these secrets, because it
   * controls the program that receives them.
   */
  secrets: z.array(secretName).max(256).default([]),
  /**
   * The values of `run.user` that the deployer's releases may choose. `root` also lets its containers mount paths of
   * the host. An older fleetd lets a deployer choose any user.
   */
  users: z.array(z.string().min(1).max(129)).max(64).optional(),
})

/** An app's name, `STACK-*` for every name with that prefix, or `!NAME` for a name that such a prefix leaves alone. */
export const appPattern = z.union([label, z.string().regex(/^([a-z0-9][a-z0-9-]{0,62}-\*|![a-z0-9-]{1,128})$/)], {
  error: "expected an app's name, or a prefix such as shop-eu-*",
})

/**
 * A key that may deploy the apps of one stack, and use and set its secrets. Its `secrets` are further ones, of the group.
 * These grants have a list of their own, so an older fleetd takes the key for a stranger's.
 */
export const stackDeployerSchema = openObject({
  ...deployerSchema.omit({ apps: true }).shape,
  stack: serviceName,
  /** The names that begin with `STACK-`, but belong to other apps or stacks. */
  except: z.array(appPattern).max(LIMITS.apps).default([]),
  /** The hosts without an invite for the group that the key may give the stack's secrets to. */
  hosts: z.array(nodeId).max(LIMITS.secretHosts).default([]),
})
export type StackDeployer = z.infer<typeof stackDeployerSchema>

/** A grant of either kind. One for a stack has `ofStack`, and lists no apps. */
export type Deployer = z.infer<typeof deployerSchema> & { readonly ofStack?: StackDeployer }

/**
 * The root of trust. The digest of policy 1 is the fleet id. Policy N+1 is valid only if it is signed by a threshold of
 * policy N's operators and by a threshold of its own operators (as in TUF's root rotation, spec §5.3).
 */
export const policySchema = openObject({
  version: z.number().int().min(1),
  /** The digest of the policy before; null for policy 1. */
  previous: digest.nullable(),
  operators: z.array(publicKey).min(1).max(16),
  /** How many operators must sign a policy or a plan. */
  threshold: z.number().int().min(1).max(16),
  /** Keys that may endorse images. */
  publishers: z.array(publicKey).max(64),
  /** A deployer key may have several entries. Each entry is checked separately, so their rights do not combine. */
  deployers: z.array(deployerSchema).max(64).optional(),
  stackDeployers: z.array(stackDeployerSchema).max(64).optional(),
  /** Which nodes' registries (`--oci`) accept pushes: all members (the default), or those with a publisher's key. */
  pushes: z.enum(['members', 'publishers']).optional(),
  /** If true, voters refuse orders that are forwarded without their signature, which is how fleetd 0.1 sends them. */
  signedOrders: z.boolean().optional(),
  /** The settings of each group. The entry `*` applies to groups that are not listed. */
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
