import * as z from 'zod'
import { LIMITS } from '../limits.ts'
import { PHASES } from '../rollouts/phase.ts'
import { counter, digest, label, nodeId, time } from '../statements/fields.ts'
import { recoverySchema } from '../statements/recovery.ts'
import { coordination, milestoneSchema, placementSchema, selectorSchema, strategy } from '../statements/rollout.ts'
import { missingImageSchema } from './explanation.ts'
import { document, imageRef, list } from './fields.ts'
import { jobRunSchema } from './jobs.ts'

const phase = z.enum(PHASES)

const version = z.string().max(2 * LIMITS.name)

export const permitSchema = z.object({
  token: counter,
  node: nodeId,
  name: z.string(),
  kind: z.string(),
  since: time,
  /** The app that the permit is for. Absent if it is for the whole host. */
  app: label.optional(),
})
export type PermitView = z.infer<typeof permitSchema>

export const waveSchema = z.object({
  nodes: counter,
  ok: counter,
  failed: counter,
  state: z.enum(['waiting', 'going', 'soaking', 'over']),
  /** When the soak ends, while the wave is soaking. */
  until: time.nullable(),
})
export type WaveView = z.infer<typeof waveSchema>

/** The layer and rollout settings of a plan that redeploys the image that was already running. */
const repeatSchema = z.object({
  layer: label,
  coordination,
  maxUnavailable: counter,
  maxPerZone: counter.nullable(),
  orderBy: z.string().max(LIMITS.tagKey).optional(),
  minHealthy: counter,
  deadline: counter,
})

/** The hosts that hold up a rollout or a member. `message` names the first few, each with its remedy. */
export const blockedSchema = z.object({
  hosts: list(
    z.object({
      node: nodeId,
      name: z.string(),
      /** `down`, `unhealthy`, `drained` or `rebooting`. */
      cause: z.string(),
      problem: z.string(),
      remedy: z.string(),
      /** The command that `remedy` ends with, if it has one. */
      command: z.string().optional(),
    }),
  ),
  message: z.string(),
})
export type Blocked = z.infer<typeof blockedSchema>

export const remedySchema = z.object({ advice: z.string(), command: z.string() })
export type Remedy = z.infer<typeof remedySchema>

/** Why a member does not run the image that its group wants for a layer. */
export const standingSchema = z.object({
  /**
   * `unselected`: the operator excluded the member. `rollout` and `converging`: the member will update automatically.
   * `stuck`: it is trying to update but cannot. `held`: it stays on its current image until an operator acts.
   */
  state: z.enum(['unselected', 'rollout', 'converging', 'stuck', 'held', 'down']),
  reason: z.string(),
  /** A command that the operator can run to resolve this. */
  remedy: z.string().optional(),
})
export type Standing = z.infer<typeof standingSchema>

export const rolloutStatusSchema = z.object({
  group: label,
  /** Absent if the group has had no rollout. */
  app: label.optional(),
  generation: counter,
  phase,
  image: z.object({ digest, version }).nullable(),
  /** The layer's target image, set by the last completed generation. */
  target: digest.nullable(),
  /** The size of the roster. Its nodes are counted as `ok` (on the image), `failed` or `pending`. */
  total: counter,
  ok: counter,
  failed: counter,
  pending: counter,
  /** How many roster hosts were skipped because they left or stayed down. They update if they return. Absent if 0. */
  passedOver: counter.optional(),
  /** How many of the plan's hosts an operator gave up as lost. Absent if 0. */
  writtenOff: counter.optional(),
  permits: list(
    permitSchema.extend({
      /** When the permit holder should be back, if this rollout reboots it: `since` plus the plan's deadline. */
      rebootBy: time.optional(),
    }),
  ),
  /**
   * Set in a watch stream when too few voters answer. The status is then only the last known one, and `reason`
   * describes the missing quorum instead of the phase.
   */
  stale: z.literal(true).optional(),
  /**
   * The plan's strategy, if this node has the plan. With `surge`, a permit holder serves until its replacement takes
   * over.
   */
  strategy: strategy.optional(),
  /** The rollout's stages in order: either its waves, or the canaries and then the rest. Empty if it has no stages. */
  waves: list(waveSchema),
  /** Why the rollout is in this phase. */
  reason: z.string(),
  /**
   * Set if this rollout redeploys the image that was already running, in which case a rollback needs a new plan. Null
   * if the rollout can simply be undone. Absent if this node does not have the plan.
   */
  repeat: repeatSchema.nullable().optional(),
  /** If an irreversible image rules out an undo, its version. It is the rollout's image, or that of an aborted one. */
  irreversible: z.string().optional(),
  /** Set while unavailable hosts prevent the rollout from updating any other host. */
  blocked: blockedSchema.optional(),
  /** The next step for a rollout that is paused, or was aborted after it had updated hosts. */
  remedy: remedySchema.optional(),
  /**
   * Commands other than `remedy` that an operator can run on a paused rollout. fleetd 0.1 and 0.2 send neither field.
   */
  alternatives: list(remedySchema).optional(),
  /** Set while hosts cannot fetch the image from anybody. */
  missingImage: missingImageSchema.optional(),
  /**
   * The machine-readable form of `reason`. `code` is `operator`, `soaking`, `stalled`, `no-host`, `hosts-lost`,
   * `stack-failed`, `host-failed` or `pre-deploy-failed`. The last two also identify the host.
   */
  cause: z
    .object({ code: z.string(), node: nodeId.optional(), name: z.string().optional(), detail: z.string() })
    .optional(),
  /** The run of the rollout's pre-deploy command, once it has started. */
  preDeploy: jobRunSchema.optional(),
  /** Set if the rollout failed with no earlier release to roll back to, so the app is stopped. */
  stopped: z.literal(true).optional(),
  /** The group's other apps whose rollouts have not ended. Absent if there are none. */
  otherActive: list(label).optional(),
})
export type RolloutStatusView = z.infer<typeof rolloutStatusSchema>
export const rolloutsSchema = z.object({
  /** The newest rollout of each group. */
  rollouts: list(rolloutStatusSchema),
  /** The older rollouts that have not ended. Absent if there are none. */
  concurrent: list(rolloutStatusSchema).optional(),
})
export type RolloutList = z.infer<typeof rolloutsSchema>

/** Selects an app's rollout. Without `app`, the route uses the group's newest rollout. */
export const appQuerySchema = z.object({ app: label.optional() })

/** A placement, or null, as JSON in a query. */
export const placementQuery = z
  .string()
  .transform((text): unknown => {
    try {
      return JSON.parse(text)
    } catch {
      return text
    }
  })
  .pipe(placementSchema.nullable())

/** The hosts that a stack's placement chose for an app's replicas, as node ids with commas between them. */
export const assignmentQuery = z
  .string()
  .transform((text): unknown => text.split(','))
  .pipe(z.array(nodeId).max(2 * LIMITS.replicas))
  .optional()

/** A group's generations, newest first. */
export const historySchema = z.object({
  group: label,
  generations: list(
    z.object({
      generation: counter,
      plan: digest,
      layer: label,
      image: z.object({ digest, version }),
      since: time,
      phase,
      reason: z.string(),
      ok: counter,
      failed: counter,
      /** The time of the last permit grant, permit release or phase change. */
      at: time,
    }),
  ),
})
export type RolloutHistory = z.infer<typeof historySchema>

/** The data needed to build and sign a plan, based on the group's current state. */
export const draftSchema = z.object({
  group: label,
  layer: label,
  image: z.object({ digest, version, reversible: z.boolean() }),
  /** The image is a release with a pre-deploy command. */
  hasPreDeploy: z.literal(true).optional(),
  /** The sequence number that the new plan must have in its group. */
  generation: counter,
  /** The image that a rollback restores. 64 zeros stand for the system that the hosts were installed with. */
  previous: digest.nullable(),
  /** Set if the layer is the hosts' operating system. In that case, unselected hosts never install the image. */
  wholeHost: z.literal(true).optional(),
  /** The phase of the rollout that must end before the plan can start. */
  phase,
  /** The unfinished rollout, if any, that must end before the plan can start. */
  waitsFor: z.object({ app: label, generation: counter, cause: z.string().optional() }).optional(),
  /**
   * The `placement` and `assignment` to put in the plan. Set if the query changes the placement or replicas must move.
   */
  placement: placementSchema.nullable().optional(),
  assignment: list(nodeId).optional(),
  /** The `moves` to put in the plan: the hosts that hand the app and its data to another. */
  moves: list(z.object({ from: nodeId, to: nodeId })).optional(),
  /** The hosts that run the app now, but will stop it once the plan completes. */
  stopping: list(z.object({ node: nodeId, name: label })).optional(),
  /** Images that failed in this group before. */
  denied: list(digest),
  /**
   * The images that the layer has run in this group, oldest first. A `barrier` image may not be skipped. `reversible`
   * is null if the manifest is not known here.
   */
  lineage: list(
    z.object({ image: digest, version: z.string(), barrier: z.boolean(), reversible: z.boolean().nullable() }),
  ),
  /** The `milestones` and `followsIrreversible` to put in the plan. With the latter, `image.reversible` is false. */
  milestones: z.array(milestoneSchema).optional(),
  followsIrreversible: z.string().optional(),
  /** The barriers that no reachable member has. */
  lostBarriers: list(digest).optional(),
  /** Irreversible images of aborted rollouts, which some hosts may still run. */
  abortedIrreversible: list(digest).optional(),
  /**
   * The version of an image marked irreversible that hosts may have run, if this plan would return them to an earlier
   * image.
   */
  goesBackPast: z.string().optional(),
  /**
   * Barriers that have been dropped from the layer's history (`expired`) or soon will be. Each comes with the hosts
   * whose fleetd is so old that they could skip it as a result.
   */
  expiringBarriers: list(z.object({ version: z.string(), expired: z.boolean(), hosts: list(label) })).optional(),
  /** Roster nodes that must wait because their other layers do not yet meet the image's requirements. */
  lacking: list(z.object({ node: nodeId, name: label, layer: label, requires: digest, runs: digest.nullable() })),
  roster: list(
    z.object({
      node: nodeId,
      name: label,
      zone: label,
      /** The reasons why the node is marked for reinstallation. Such nodes are updated first. */
      taint: list(z.string()),
      /** True if the layer is failing its health checks on this node. Such nodes are updated first. */
      failing: z.boolean().optional(),
      /** A drained node is skipped, and is updated when it returns to service. */
      drained: z.boolean(),
      /** The image that the node runs now. */
      digest: digest.nullable(),
      version: version.nullable(),
      /** The node can be replaced by launching a new host next to it. */
      surges: z.boolean().default(false),
    }),
  ),
  /**
   * The tag patterns to put in the plan's `select` field. Absent if a pattern uses syntax that hosts do not support,
   * such as a look-around. The plan then applies only to the hosts listed in its roster.
   */
  select: selectorSchema.optional(),
  /**
   * The members that the plan leaves out, and why. `writtenOff` marks a member that was declared lost but is in fact
   * running.
   */
  excluded: list(z.object({ node: nodeId, name: label, reason: z.string(), writtenOff: z.boolean().optional() })),
  /** How many members of the group have the layer but do not match `select`. */
  unselected: z.int().min(0).default(0),
  /** Members of the group that are down, and so count against the budget. */
  down: list(z.object({ node: nodeId, name: label })),
})
export type RolloutDraft = z.infer<typeof draftSchema>

const pattern = z.string().refine(text => text.indexOf('=') > 0, 'expected TAG=REGULAR-EXPRESSION')

/** Without this, a plan that would start an app without its data is refused. */
export const allowDataLossQuery = z.literal('true').optional()
/** Which data follows an app to new hosts: `none`, that of an app without a failover time (`pinned`), or `all`. */
export const moveDataQuery = z.enum(['none', 'pinned', 'all'])

/** `select` may be given several times: every one must match. */
export const submissionSchema = z.strictObject({
  statement: document(LIMITS.plan),
  /** A signed order to abort the layer's unfinished rollout. It takes effect only if the plan starts. */
  abort: document(LIMITS.order).optional(),
})

export const draftQuerySchema = z.strictObject({
  layer: label,
  image: imageRef,
  /**
   * With `local`, each host updates without asking the voters, so the plan also lists intermittent hosts that are
   * offline.
   */
  coordination: coordination.default('group'),
  /** The requested placement. Defaults to the app's current placement. */
  placement: placementQuery.optional(),
  assignment: assignmentQuery,
  allowDataLoss: allowDataLossQuery,
  moveData: moveDataQuery.optional(),
  /** Drafts the plan as if this generation, the layer's unfinished rollout, had been aborted. */
  supersedes: z
    .string()
    .regex(/^\d{1,15}$/)
    .transform(Number)
    .optional(),
  select: z
    .union([pattern, z.array(pattern).max(LIMITS.tags)])
    .default([])
    .transform(
      given =>
        Object.fromEntries(
          [given].flat().map(text => [text.slice(0, text.indexOf('=')), text.slice(text.indexOf('=') + 1)]),
        ) as Readonly<Record<string, string>>,
    ),
})

const nodeAndName = z.object({ node: nodeId, name: z.string() })

/** A group's ledger, as its voters hold it. */
export const ledgerSchema = z.object({
  group: label,
  /** Whether the ledger keeps separate state for each app. fleetd 0.1 and 0.2 cannot read such a ledger. */
  perApp: z.boolean().optional(),
  /** The number of writes to this ledger. */
  version: counter,
  /** The version number of the current set of voters. */
  epoch: counter,
  voters: list(nodeAndName),
  generation: counter,
  plan: digest.nullable(),
  phase,
  reason: z.string(),
  nextToken: counter,
  permits: list(permitSchema),
  /** The target image of each layer. */
  targets: z.record(z.string(), digest),
  denied: list(digest),
  /** Nodes that were written off: declared lost, so that they get no more permits. */
  fenced: list(nodeId),
  /** The number of older image denials and node write-offs that the lists above omit. They remain in effect. */
  unlisted: z.object({ denied: counter, fenced: counter }).optional(),
  /** The time of the last permit grant, permit release or phase change. */
  progressAt: time,
})
export type LedgerView = z.infer<typeof ledgerSchema>

/**
 * An unsigned recovery order for a ledger that has lost its quorum, ready for an operator to sign. `silent` says why
 * each lost voter is unreachable.
 */
export const recoveryDraftSchema = z.object({
  recovery: recoverySchema,
  silent: list(z.object({ node: nodeId, reason: z.string() })),
  /**
   * True if no copy of the ledger survived. The desired images are then inferred from what the members run. The lists
   * of denied images and of written-off hosts are lost.
   */
  rebuilt: z.boolean().optional(),
})
export type RecoveryDraft = z.infer<typeof recoveryDraftSchema>
