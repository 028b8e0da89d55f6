import * as z from 'zod'
import { LIMITS } from '../limits.ts'
import { address, counter, label, nodeClass, nodeId, publicKey, reason, tags, time } from '../statements/fields.ts'
import { health, layerStatusSchema, needsUpgradeSchema, serviceSchema, weight } from '../statements/member.ts'
import { policySchema } from '../statements/policy.ts'
import { document, fleetId, list, nodeRef } from './fields.ts'

export const versionSchema = z.object({
  /** fleetd's version. */
  version: z.string(),
  /** The API version. */
  api: z.literal(1),
  /** The Node.js version. */
  node: z.string(),
})

export const serviceStateSchema = z.object({
  ...serviceSchema.shape,
  health,
  /** The instance's share of traffic. 0 means that it is about to stop and must get no traffic. */
  weight,
})

/** Describes a daemon. `fleet` is null until the daemon has joined a fleet. */
export const infoSchema = z.object({
  id: nodeId,
  name: label,
  version: z.string(),
  fleet: fleetId.nullable(),
  class: nodeClass,
  /** True while the member's `metered` setting is in effect. */
  metered: z.literal(true).optional(),
  zone: label,
  group: label,
  tags,
  epoch: counter,
  services: list(serviceStateSchema),
  /** The advertised addresses. Invites use them for bootstrapping. */
  addresses: list(address),
  /** The addresses of this API. */
  api: list(z.string()),
  /** SHA-256 of the API's TLS certificate. Absent without TLS. */
  apiFingerprint: z.string().optional(),
  /** The reasons why this node's layers need reinstalling: `manual`, `drift`, `hotfix`, `age` or `promise`. */
  taint: list(z.string()),
  dataDir: z.string(),
  /** `0.1` if the data directory was created by fleetd 0.1. */
  upgradedFrom: z.string().optional(),
  pid: z.number().int(),
  startedAt: time,
})
export type Info = z.infer<typeof infoSchema>

/** A member's status. Only intermittent members are `away` or `overdue`, and they are never `failed`. */
export const memberStatus = z.enum(['alive', 'suspect', 'failed', 'left', 'away', 'overdue'])
export type MemberStatus = z.infer<typeof memberStatus>

export const memberSchema = z.object({
  id: nodeId,
  name: label,
  addrs: list(address),
  status: memberStatus,
  class: nodeClass,
  zone: label,
  group: label,
  tags,
  epoch: counter,
  layers: list(layerStatusSchema),
  services: list(serviceStateSchema),
  health,
  /** The reason, if `health` is not passing. */
  reason,
  taint: list(z.string()),
  /** The operator's reason for draining the node; null while it is in service. */
  drained: reason.nullable(),
  /** The measured round-trip time. Null if the member is this node or there is no measurement yet. */
  rttMs: z.number().nullable(),
  /** The node that this one was launched to replace. */
  replaces: nodeId.optional(),
  /** True if the member reports that a second daemon is running with the same node key. */
  duplicated: z.literal(true).optional(),
  /** The member has refused a plan, policy or other document that only a newer fleetd understands. */
  needsUpgrade: needsUpgradeSchema.optional(),
  /**
   * The round-trip time estimated from network coordinates. Null if the member is this node or a coordinate is missing.
   */
  estimatedRttMs: z.number().nullable(),
  version: z.string(),
  /** The features that the member's fleetd supports, such as `releases`. */
  features: list(z.string()).optional(),
  /** The member's memory, in bytes, that apps can reserve with `run.resources.memory`. */
  memory: counter.optional(),
  /** When this daemon saw the member enter its current status, by the daemon's own clock. */
  since: time,
})
export type MemberView = z.infer<typeof memberSchema>
export const membersSchema = z.object({ members: list(memberSchema) })
export type MembersResult = z.infer<typeof membersSchema>

/**
 * One update in a stream of member list changes. A stream starts by listing all members. A member is not reported if
 * only its round-trip time changed. A large change is split into several updates, the last of which has `more: false`.
 */
export const membersChangeSchema = z.object({
  members: list(memberSchema),
  /** Members that were removed from the list. */
  gone: list(nodeId),
  /** True if the change to the member list was split into several updates and this is not the last. */
  more: z.boolean(),
})
export type MembersChange = z.infer<typeof membersChangeSchema>

/** The two nodes of a round-trip time query. `to` defaults to this node. */
export const rttQuerySchema = z.strictObject({ from: nodeRef, to: nodeRef.optional() })
const rttEnd = z.object({ node: nodeId, name: label })
export const rttSchema = z.object({
  from: rttEnd,
  to: rttEnd,
  /** The round-trip time: measured if this node is one of the endpoints and has a measurement, otherwise estimated. */
  rttMs: z.number(),
  measured: z.boolean(),
  /** The round-trip time estimated from network coordinates. Null if either node has no coordinate. */
  estimatedRttMs: z.number().nullable(),
})
export type Rtt = z.infer<typeof rttSchema>

const TOKEN_CHARACTERS = 400 * 1024
const token = z.string().min(1).max(TOKEN_CHARACTERS)

/** Makes a daemon the first member of a new fleet, given the first policy and an invite for the daemon. */
export const claimSchema = z.strictObject({ chain: z.array(document(LIMITS.policy)).min(1).max(16), token })

/** Either an invite token, or addresses (multiaddrs or HOST:PORT) of members of the daemon's current fleet. */
export const joinSchema = z.union([
  z.strictObject({ token }),
  z.strictObject({ addresses: z.array(z.string().min(1).max(256)).min(1).max(LIMITS.addresses) }),
])
export type Join = z.output<typeof joinSchema>
export const joinedSchema = z.object({
  fleet: fleetId,
  /** The addresses at which a member answered. */
  reached: list(z.string()),
  /** The addresses that did not answer, and why. The daemon keeps retrying them. */
  failed: list(z.object({ address: z.string(), reason: z.string() })),
})
export type Joined = z.infer<typeof joinedSchema>

export const tagsChangeSchema = z.strictObject({
  set: tags.default({}),
  delete: z.array(z.string().max(LIMITS.tagKey)).max(LIMITS.tags).default([]),
})
export type TagsChange = z.output<typeof tagsChangeSchema>
export const tagsSchema = z.object({ tags })
export type Tags = z.infer<typeof tagsSchema>

export const policyViewSchema = z.object({
  fleet: fleetId,
  /** The signed policies, from policy 1 on, in base64url. */
  chain: list(z.string()),
  /** The newest policy, decoded. */
  policy: policySchema,
})
export type PolicyView = z.infer<typeof policyViewSchema>

export const revocationsSchema = z.object({
  /** Permanently revoked nodes, and the operators who signed each revocation. */
  revocations: list(z.object({ node: nodeId, reason, by: list(publicKey) })),
})
export type Revocations = z.infer<typeof revocationsSchema>

/**
 * `ready` is true if the daemon is in a fleet or is waiting to join one. `reason` says what is missing, if anything.
 */
export const readinessSchema = z.object({ ready: z.boolean(), reason: z.string() })
export type Readiness = z.infer<typeof readinessSchema>

export const policySubmissionSchema = z.strictObject({
  statement: document(LIMITS.policy),
  /** Revocations that an operator of the new policy has signed again, because the policy removes their signers. */
  revocations: z.array(document(LIMITS.revocation)).max(LIMITS.revocationsWithPolicy).optional(),
})
