import * as z from 'zod'
import { severity } from '../alerts.ts'
import { manifestSchema } from '../images/manifest.ts'
import { releaseSchema } from '../images/release.ts'
import { LIMITS } from '../limits.ts'
import { PHASES } from '../rollouts/phase.ts'
import { counter, digest, label, nodeId, publicKey, time } from '../statements/fields.ts'
import { health, snapshotStatusSchema } from '../statements/member.ts'
import { placementSchema } from '../statements/rollout.ts'
import { list } from './fields.ts'
import {
  allowDataLossQuery,
  appQuerySchema,
  assignmentQuery,
  blockedSchema,
  moveDataQuery,
  placementQuery,
  remedySchema,
  standingSchema,
} from './rollouts.ts'
import type { Route } from './route.ts'

/**
 * The maximum number of steps that a host keeps for one rollout, and the maximum number of characters that it keeps of
 * a failed program's output.
 */
export const MAX_STEPS = 32
export const MAX_OUTPUT = 8 * 1024

const reason = z.string().max(LIMITS.reason)
const image = z.object({ digest, version: z.string().nullable() })

const hostStage = z.enum(['fetching', 'unpacking', 'waiting', 'draining', 'starting', 'checking', 'reverting'])
export type HostStage = z.infer<typeof hostStage>

/** One host's progress on an app's newest plan. */
export const hostProgressSchema = z.object({
  /** The host's steps, oldest first. `seq` increases by one with each step. */
  steps: z.array(z.object({ seq: counter, stage: hostStage, reason, at: time })).max(MAX_STEPS),
  /** Why the host cannot fetch or unpack the image, or finish the update. The host keeps retrying. */
  problem: reason.nullable(),
  /** Why the new program failed, and the last lines that it wrote. */
  failure: z.object({ reason, output: z.string().max(MAX_OUTPUT) }).nullable(),
  /**
   * Why the new program exited the first time, and its last lines of output. The program may still recover after a
   * restart.
   */
  firstExit: z.object({ reason, output: z.string().max(MAX_OUTPUT) }).optional(),
})
export type HostProgress = z.infer<typeof hostProgressSchema>

const rolloutHostSchema = hostProgressSchema.extend({
  node: nodeId,
  name: z.string(),
  outcome: z.enum(['pending', 'ok', 'failed', 'written-off']),
  /**
   * Qualifies the outcome `written-off`: the rollout merely skipped the host because the host left or stayed down.
   * Unlike a host that was really written off, a skipped host updates when it returns.
   */
  passedOver: z.literal(true).optional(),
  /** Set if the host is an offline device, and the rollout is waiting only for offline devices. */
  awaitedOffline: z.literal(true).optional(),
  /**
   * The fraction of the image that the host has fetched, from 0 to 1. The value comes from gossip, so it lags in a
   * large fleet.
   */
  fetched: z.number().min(0).max(1).optional(),
})
export type RolloutHost = z.infer<typeof rolloutHostSchema>

const appHostSchema = z.object({
  node: nodeId,
  name: z.string(),
  reachable: z.boolean(),
  /** The image that the host runs. */
  digest: digest.nullable(),
  version: z.string().nullable(),
  health,
  /** Set if the program has completed, or the app is a one-shot. Nothing runs, and the host counts as healthy. */
  completed: z.literal(true).optional(),
  /** Set if the app's settings ask for snapshots. */
  snapshots: snapshotStatusSchema.optional(),
  /** Why the host is unhealthy or does not run the target image. Null if there is no problem. */
  problem: z.string().nullable(),
  /** Warnings about the program, such as an unenforced resource limit or a recent out-of-memory kill. */
  warnings: z.array(z.string()).optional(),
  /** Why the host does not run the target image. Absent if it does. */
  standing: standingSchema.optional(),
  /** For an intermittent host that is offline: when this daemon last heard of it. */
  lastSeen: time.optional(),
  /** How many releases the host was behind at `lastSeen`. Absent if its release is not in the app's history. */
  behind: counter.optional(),
})
export type AppHost = z.infer<typeof appHostSchema>

/** A host, and how many bytes of its memory other apps have not reserved. */
const hostMemory = z.object({ name: label, left: counter })

/** A host, and a port on it that another app needs too. */
const hostPort = z.object({ name: label, app: label, port: counter, protocol: label })

const domainViewSchema = z.object({
  url: z.string(),
  /** `pending`: the first certificate has been neither issued nor refused. */
  state: z.enum(['ready', 'pending', 'failing']),
  /** When the certificate ends. */
  expires: time.optional(),
  /** Why the state is not `ready`. */
  problem: z.string().nullable(),
})
export type DomainView = z.infer<typeof domainViewSchema>

/** Something wrong with an app as a whole, such as a failing job. `text` does not name the app. */
const appProblemSchema = z.object({
  code: z.string(),
  severity,
  text: z.string(),
  /** A sentence. */
  remedy: z.string(),
  command: z.string().optional(),
})
export type AppProblem = z.infer<typeof appProblemSchema>

const appSchema = z.object({
  /** The app's name, which is also the name of its layer. */
  app: label,
  group: label,
  /** The image of the last completed rollout, or null if no rollout has completed yet. */
  target: image.nullable(),
  /** The app's newest rollout, or null if that rollout has completed. */
  rollout: z
    .object({
      generation: counter,
      phase: z.enum(PHASES),
      image,
      reason: z.string(),
      blocked: blockedSchema.optional(),
      remedy: remedySchema.optional(),
      isRollback: z.boolean().optional(),
      /** True if the plan has `coordination: local`. */
      local: z.boolean().optional(),
      /** The expiry time of a plan with `coordination: local`. No device starts the plan after this time. */
      expires: time.optional(),
    })
    .nullable(),
  /** Other images whose rollout completed, newest first. */
  earlier: list(image),
  /** The rollout settings of the app's last deploy. Null if this node does not have that plan. */
  pace: z
    .object({
      maxUnavailable: counter,
      maxPerZone: counter.optional(),
      orderBy: z.string().max(LIMITS.tagKey).optional(),
      minHealthy: counter,
      deadline: counter,
      /** Set if each host updated by itself, and all of the app's hosts still may. */
      coordination: z.literal('local').optional(),
    })
    .nullable(),
  /** How many of `hosts` run the target, and how many of those are healthy. */
  onTarget: counter,
  healthy: counter,
  hosts: list(appHostSchema),
  problems: list(appProblemSchema).optional(),
  /** Set if `fleetctl stop` has stopped the app: the release that `fleetctl start` runs. `target` then runs nothing. */
  stopped: image.optional(),
  /** The secrets, as NAME or STACK/NAME, that have a newer value than the target has. */
  outdatedSecrets: list(z.string()).optional(),
  placement: placementSchema.optional(),
  /** Set if the next deploy or scale would spread the replicas over more zones. */
  canSpread: z.literal(true).optional(),
  /** With `placement.replicas`: how many hosts are assigned a replica, whether or not they are up. */
  assigned: counter.optional(),
  /** Set if the app has stored data, or has a `problem`. */
  data: z
    .object({
      /** The names of up to 8 hosts with the data, the oldest data first. */
      hosts: list(label),
      /** All files, if any, are below names that start with a dot, and so may be only caches. */
      hidden: z.literal(true).optional(),
      /** The hosts that got the data from another, by a move or a failover. */
      arrivedOn: list(nodeId).optional(),
      /** Says that the app waits for a host with its data, or stays on one against its placement. */
      problem: z.string().optional(),
    })
    .optional(),
  /** The names of the hosts that could take a missing replica, but already have the maximum number of layers. */
  atLayerLimit: list(label).optional(),
  /**
   * Set if some hosts have too little free memory for the app, which requires `needed` bytes. Each list is truncated to
   * a few hosts.
   */
  memory: z
    .object({
      needed: counter,
      /** Hosts that would get a missing replica if they had enough memory. */
      full: list(hostMemory),
      /** Hosts that run the app although they have too little memory for it. */
      overcommitted: list(hostMemory),
    })
    .optional(),
  /** Set if other apps have a host port that the app needs. Each list is truncated to a few hosts. */
  ports: z
    .object({
      /** Hosts that would get a missing replica if the port were free. */
      taken: list(hostPort),
      /** Hosts that the app is placed on, but does not serve on. */
      blocked: list(hostPort),
    })
    .optional(),
  /** The URLs in `run.domains`. */
  domains: list(domainViewSchema).optional(),
  /** Set if the app serves its group's domains. */
  isIngress: z.literal(true).optional(),
  stack: z
    .object({
      name: label,
      /** The apps of the stack that it waits for. Absent if no recent plan lists them. */
      dependsOn: z.object({ healthy: list(label), started: list(label) }).optional(),
      /** The last completed rollout that gave the app another release. */
      lastChange: z
        .object({
          generation: counter,
          /** The first generation of the stack deploy that it was part of, or else its own. */
          deploy: counter,
          /** The generations that it waited for. */
          after: z.object({ healthy: list(counter), started: list(counter) }),
          /** The release before it. Null if the app was not deployed. */
          previous: image.nullable(),
        })
        .optional(),
    })
    .optional(),
})
export type AppView = z.infer<typeof appSchema>

/** The result of a release's preflight check on one host. */
export const hostVerdictSchema = z.object({
  problem: reason.nullable(),
  /** Whether the layer exists on the host. A layer left over from an undeployed app counts too. */
  hasLayer: z.boolean(),
  /** Warnings, such as release settings that the host would not apply. */
  notes: z.array(reason).max(8),
  /** Set if data that the app had on the host is gone. It is a problem unless the plan allows data loss. */
  dataLoss: reason.optional(),
})
export type HostVerdict = z.infer<typeof hostVerdictSchema>

const checkedHostSchema = hostVerdictSchema.extend({
  node: nodeId,
  name: z.string(),
  /**
   * Why the rollout should not wait for the host. `out-of-range`: an intermittent host is listed as alive but is
   * silent.
   */
  leftOut: z.enum(['down', 'too-old', 'out-of-range']).optional(),
  intermittent: z.literal(true).optional(),
  /** The name of the host from which the app's data would move to this one. */
  dataFrom: z.string().optional(),
})
export type CheckedHost = z.infer<typeof checkedHostSchema>

/** A request to check whether a host could run an image. `release` is absent if the image has no run settings. */
export const preflightSchema = z.strictObject({
  layer: label,
  kind: manifestSchema.shape.kind,
  release: releaseSchema.optional(),
  restart: z.boolean().default(false),
})
export type Preflight = z.infer<typeof preflightSchema>

/** Apps that run as the same user on one host, and can therefore access each other's secrets or volumes. */
const sharedUserSchema = z.object({
  apps: list(label),
  /** The apps in `apps` whose secrets another app can read. */
  exposed: list(label),
  /**
   * The shared uid. Null if the host did not report its users, in which case the user names in the releases were
   * compared instead.
   */
  uid: counter.nullable(),
  /** The host's daemon is not root, so every program runs as the daemon's user. */
  unprivileged: z.boolean(),
  message: z.string(),
  remedy: z.string(),
})
export type SharedUser = z.infer<typeof sharedUserSchema>
const hostSharedUserSchema = sharedUserSchema.extend({ node: nodeId, name: z.string(), group: label })
export type HostSharedUser = z.infer<typeof hostSharedUserSchema>

const hostOnNetworkSchema = z.object({
  node: nodeId,
  name: z.string(),
  group: label,
  /** The faults that the host finds in the private network, each with its remedy. Null if the host did not answer. */
  warnings: list(z.string()).nullable(),
})
export type HostOnNetwork = z.infer<typeof hostOnNetworkSchema>

const group = z.strictObject({ group: label })

export const APP_ROUTES = {
  'GET /v1/apps': {
    summary: 'List apps by group, with the target and the state of each host',
    query: z.strictObject({
      app: label.optional(),
      stack: label.optional(),
      group: label.optional(),
      undeployed: z.enum(['true', 'false']).optional(),
    }),
    /** `unknown`: groups whose ledger could not be read. */
    result: z.object({ apps: list(appSchema), unknown: list(label) }),
  },
  'GET /v1/shared-users': {
    summary:
      'List apps that expose secrets or volumes by sharing a Unix user. If many hosts in a group run the same images, only 16 of them are checked',
    result: z.object({ shared: list(hostSharedUserSchema) }),
  },
  'GET /v1/private-network': {
    summary:
      'List the faults that hosts find in the private network. If many hosts in a group run the same images, only 16 of them are asked',
    result: z.object({ hosts: list(hostOnNetworkSchema) }),
  },
  'GET /v1/manifests/:digest': {
    summary: "Get an image's manifest from this daemon or from a member that has the image",
    params: z.strictObject({ digest }),
    result: manifestSchema,
  },
  'POST /v1/rollouts/:group/preflight': {
    summary: 'Check whether each host of a group could run a release, without starting or stopping anything',
    params: group,
    /**
     * `placement` defaults to the app's current placement. `deployer` is the deployer key that will sign the release, if
     * any; a client that authenticates with such a key need not give it.
     */
    query: z.object({
      placement: placementQuery.optional(),
      assignment: assignmentQuery,
      allowDataLoss: allowDataLossQuery,
      /** The default suits a client that would leave a draft's `moves` out of its plan. */
      moveData: moveDataQuery.default('none'),
      deployer: publicKey.optional(),
    }),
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
