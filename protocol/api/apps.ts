import * as z from 'zod'
import { LIMITS } from '../limits.ts'
import { manifestSchema } from '../manifest.ts'
import { PHASES } from '../phase.ts'
import { releaseSchema } from '../release.ts'
import { counter, digest, label, nodeId, time } from '../statements/fields.ts'
import { health } from '../statements/member.ts'
import { placementSchema } from '../statements/rollout.ts'
import { list } from './fields.ts'
import { appQuerySchema, blockedSchema, placementQuery, remedySchema, standingSchema } from './rollouts.ts'
import type { Route } from './route.ts'

/** Steps that a host remembers of one rollout, and characters of a failed program's output. */
export const MAX_STEPS = 32
export const MAX_OUTPUT = 8 * 1024

const reason = z.string().max(LIMITS.reason)
const image = z.object({ digest, version: z.string().nullable() })

const hostStage = z.enum(['fetching', 'unpacking', 'waiting', 'draining', 'starting', 'checking', 'reverting'])
export type HostStage = z.infer<typeof hostStage>

/** What one host has done for an app's newest plan. */
export const hostProgressSchema = z.object({
  /** Oldest first. `seq` grows by one with each step. */
  steps: z.array(z.object({ seq: counter, stage: hostStage, reason, at: time })).max(MAX_STEPS),
  /** Why it cannot fetch or unpack the image. It keeps trying. */
  problem: reason.nullable(),
  /** Why the new program failed, and the last lines that it wrote. */
  failure: z.object({ reason, output: z.string().max(MAX_OUTPUT) }).nullable(),
  /** How the new program first exited, and the last lines that it wrote. It may still recover. */
  firstExit: z.object({ reason, output: z.string().max(MAX_OUTPUT) }).optional(),
})
export type HostProgress = z.infer<typeof hostProgressSchema>

const rolloutHostSchema = hostProgressSchema.extend({
  node: nodeId,
  name: z.string(),
  outcome: z.enum(['pending', 'ok', 'failed', 'written-off']),
  /** With `written-off`: it left or stayed down, and is not fenced. It catches up if it returns. */
  passedOver: z.literal(true).optional(),
  /** It is an offline device, and the rollout waits for nothing but such devices. */
  awaitedOffline: z.literal(true).optional(),
})
export type RolloutHost = z.infer<typeof rolloutHostSchema>

const appHostSchema = z.object({
  node: nodeId,
  name: z.string(),
  reachable: z.boolean(),
  /** What it runs. */
  digest: digest.nullable(),
  version: z.string().nullable(),
  health,
  /** Why it is not healthy on the target; null if it is. */
  problem: z.string().nullable(),
  /** Such as a limit that is not enforced, or a recent kill for lack of memory. */
  warnings: z.array(z.string()).optional(),
  /** Set if it does not run the target. */
  standing: standingSchema.optional(),
  /** For an intermittent host that is offline: when this daemon last heard of it. */
  lastSeen: time.optional(),
  /** With `lastSeen`: how many newer releases it lacked then. Absent if its release is not in the app's history. */
  behind: counter.optional(),
})
export type AppHost = z.infer<typeof appHostSchema>

/** A host, and the bytes of its memory that other apps have not declared. */
const hostMemory = z.object({ name: label, left: counter })

const appSchema = z.object({
  /** The name of its layer. */
  app: label,
  group: label,
  /** The image of the last rollout that completed; null before the first. */
  target: image.nullable(),
  /** Its newest rollout, if that has not completed. */
  rollout: z
    .object({
      generation: counter,
      phase: z.enum(PHASES),
      image,
      reason: z.string(),
      blocked: blockedSchema.optional(),
      remedy: remedySchema.optional(),
      /** It has `coordination: local`. */
      local: z.boolean().optional(),
      /** With `local`: no device starts the plan after this time. */
      expires: time.optional(),
    })
    .nullable(),
  /** Other images whose rollout completed, newest first. */
  earlier: list(image),
  /** How its last deploy was paced; null if that plan is not known here. */
  pace: z.object({ maxUnavailable: counter, minHealthy: counter, deadline: counter }).nullable(),
  /** How many of `hosts` run the target, and how many of those are healthy. */
  onTarget: counter,
  healthy: counter,
  hosts: list(appHostSchema),
  placement: placementSchema.optional(),
  /** With `placement.replicas`: how many hosts are assigned a replica, whether or not they are up. */
  assigned: counter.optional(),
  /** Set if hosts have less than the `needed` bytes left for it. Each list names a few of them. */
  memory: z
    .object({
      needed: counter,
      /** They would otherwise get a replica that is missing. */
      full: list(hostMemory),
      /** They run it nevertheless. */
      overcommitted: list(hostMemory),
    })
    .optional(),
})
export type AppView = z.infer<typeof appSchema>

/** The result of a release's preflight check on one host. */
export const hostVerdictSchema = z.object({
  problem: reason.nullable(),
  /** It has the layer, if only as what an undeploy left behind. */
  hasLayer: z.boolean(),
  /** What the host would do differently from what the release says, and other warnings. */
  notes: z.array(reason).max(8),
})
export type HostVerdict = z.infer<typeof hostVerdictSchema>

const checkedHostSchema = hostVerdictSchema.extend({
  node: nodeId,
  name: z.string(),
  /** Why the rollout should not wait for it. `out-of-range`: an intermittent host is listed as alive, but is silent. */
  leftOut: z.enum(['down', 'too-old', 'out-of-range']).optional(),
  intermittent: z.literal(true).optional(),
})
export type CheckedHost = z.infer<typeof checkedHostSchema>

/** `release` is absent for an image that has no run settings. */
export const preflightSchema = z.strictObject({
  layer: label,
  kind: manifestSchema.shape.kind,
  release: releaseSchema.optional(),
  restart: z.boolean().default(false),
})
export type Preflight = z.infer<typeof preflightSchema>

/** Apps of one host that run as the same user, so that one can reach the secrets or volumes of another. */
const sharedUserSchema = z.object({
  apps: list(label),
  /** Those of `apps` whose secrets another can read. */
  exposed: list(label),
  /** Null if the host did not report its users, and the names in the releases were compared. */
  uid: counter.nullable(),
  /** The host's daemon is not root, and runs every program as its own user. */
  unprivileged: z.boolean(),
  message: z.string(),
  remedy: z.string(),
})
export type SharedUser = z.infer<typeof sharedUserSchema>
const hostSharedUserSchema = sharedUserSchema.extend({ node: nodeId, name: z.string(), group: label })
export type HostSharedUser = z.infer<typeof hostSharedUserSchema>

const group = z.strictObject({ group: label })

export const APP_ROUTES = {
  'GET /v1/apps': {
    summary: 'List apps by group, with the target and the state of each host',
    query: z.strictObject({
      app: label.optional(),
      group: label.optional(),
      undeployed: z.enum(['true', 'false']).optional(),
    }),
    /** `unknown`: groups whose ledger could not be read. */
    result: z.object({ apps: list(appSchema), unknown: list(label) }),
  },
  'GET /v1/shared-users': {
    summary: "List apps that can reach another's secrets or volumes, on up to 16 of the hosts that run the same images",
    result: z.object({ shared: list(hostSharedUserSchema) }),
  },
  'GET /v1/manifests/:digest': {
    summary: "Get an image's manifest from this daemon or from a member that has the image",
    params: z.strictObject({ digest }),
    result: manifestSchema,
  },
  'POST /v1/rollouts/:group/preflight': {
    summary: 'Check whether each host of a group could run a release, without starting or stopping anything',
    params: group,
    /** The default is the placement that the app has. */
    query: z.object({ placement: placementQuery.optional() }),
    body: preflightSchema,
    maxBody: 2 * LIMITS.manifest,
    events: z.object({ asked: counter, total: counter }),
    result: z.object({ hosts: list(checkedHostSchema) }),
  },
  'GET /v1/rollouts/:group/hosts': {
    summary: "Get each host's stage in a group's newest rollout, and the output of failed programs",
    params: group,
    query: appQuerySchema,
    result: z.object({ generation: counter, hosts: list(rolloutHostSchema) }),
  },
} as const satisfies Record<string, Route>
