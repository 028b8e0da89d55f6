import * as z from 'zod'
import { LIMITS } from '../limits.ts'
import { counter, digest, fastIfLong, label, nodeId, reason, repositoryId, time } from './fields.ts'
import { stackPartSchema } from './stack.ts'
import type { StatementKind } from './statement.ts'

export const strategy = z.enum(['rolling', 'canary', 'waves', 'surge', 'at-once'])
export type Strategy = z.infer<typeof strategy>

/**
 * How updates are coordinated. `group`: the group's ledger grants a limited number of permits. `local`: each node
 * updates as soon as it has the plan, without voters and with no limit on how many are down.
 */
export const coordination = z.enum(['group', 'local'])
export type Coordination = z.infer<typeof coordination>

/**
 * A maintenance window, which opens on the `cron` schedule in an IANA time zone and lasts `duration` milliseconds. This
 * schema checks only the shape, so that validating untrusted input is cheap. `windowsAt` interprets the fields.
 */
export const windowSchema = z.object({
  cron: z.string().min(1).max(128),
  duration: z
    .number()
    .int()
    .min(60_000)
    .max(31 * 86_400_000),
  zone: z.string().regex(/^[A-Za-z0-9_+\-/]{1,64}$/, 'expected an IANA time zone'),
})
export type MaintenanceWindow = z.infer<typeof windowSchema>

/**
 * The zones of a plan's nodes, as signed by the operator. The per-zone limit (`cap`) uses these, not the zone that a
 * node reports when it requests a permit.
 */
const zonesSchema = z.object({
  /** The maximum number of nodes in one zone that may be down at once. */
  cap: z.number().int().min(1).max(LIMITS.roster),
  names: z.array(label).min(1).max(LIMITS.zones),
  /** For each node of the roster, the index of its zone in `names`. */
  of: fastIfLong(z.array(counter).max(LIMITS.roster)),
})

/** An earlier image of the layer. If `barrier` is set, a host must install it before any newer image. */
const pastSchema = z.object({ image: digest, version: z.string().max(2 * LIMITS.name), barrier: z.boolean() })

/**
 * An earlier image that hosts may not skip (`barrier`) or go back past (`irreversible`). `followers` lists the images
 * that were rolled out between it and the next milestone, so that a host can tell which milestones it has passed.
 */
export const milestoneSchema = pastSchema.extend({
  irreversible: z.boolean(),
  followers: z.array(z.string().length(LIMITS.digestPrefix)).max(LIMITS.milestoneFollowers),
})
export type Milestone = z.infer<typeof milestoneSchema>

/** The defaults of a plan's optional rollout controls. They also apply to plans signed before those fields existed. */
export const NO_GATES: {
  waves: number[]
  soak: number
  analysis: number
  progressDeadline: number
  zones: null
  windows: MaintenanceWindow[]
  lineage: z.infer<typeof pastSchema>[]
  reversible: boolean
  coordination: Coordination
} = {
  waves: [],
  soak: 0,
  analysis: 0,
  progressDeadline: 10 * 60_000,
  zones: null,
  windows: [],
  lineage: [],
  reversible: true,
  coordination: 'group',
}

/** Tags that a host must have, each with an RE2 pattern for its whole value. Empty selects every host. */
export const selectorSchema = z
  .array(z.tuple([z.string().max(LIMITS.tagKey), z.string().max(LIMITS.tagPattern)]))
  .max(2 * LIMITS.tagPatterns)

export type Selector = z.infer<typeof selectorSchema>

/**
 * Which hosts of a group run an app. A host must match all of `tags`. If `hosts` is not empty, the host must also be
 * listed there.
 */
export const placementSchema = z.object({
  /** The number of hosts that run the app. Null means every matching host. */
  replicas: z.number().int().min(1).max(LIMITS.replicas).nullable(),
  tags: selectorSchema,
  hosts: z.array(label).max(LIMITS.replicas),
  /** How long a host must be down before its replica is moved, in milliseconds. Null disables automatic moves. */
  failover: counter.nullable(),
  /** The app's one replica runs only under a lease from the voters. This is a critical field. */
  exclusive: z.literal(true).optional(),
  /** With `exclusive`: the app moves only with its data, and fails over only to its newest snapshot. */
  fromSnapshot: z.literal(true).optional(),
})
export type Placement = z.infer<typeof placementSchema>

/** Whether an app must stay with its data. With no placement, or a failover time and no snapshots, it may start empty. */
export const isPinned = (placement: Placement | null | undefined): boolean =>
  placement?.failover === null || placement?.fromSnapshot === true

/** A signed rollout: which layer of which nodes moves to which image, and how. */
export const planSchema = z
  .object({
    group: label,
    /** The plan's sequence number in its group. Each new plan has a higher number. */
    generation: z.number().int().min(1),
    layer: label,
    image: digest,
    /** The image's `name:version` label, from `planVersionOf`. Only the digest identifies the image. */
    version: z.string().max(2 * LIMITS.name),
    /**
     * The image to roll back to: the one that the last finished rollout left as the layer's desired image. If there is
     * none, this is `INSTALLED_SYSTEM` or null.
     */
    previous: digest.nullable(),
    /**
     * The layer's earlier images in this group, oldest first. An outdated node must install each barrier image listed
     * after its current image, or every barrier image if its current image is not listed.
     */
    lineage: z.array(pastSchema).max(LIMITS.lineage).default([]),
    /**
     * The layer's milestones, oldest first, including those that `lineage` is too short for. If present, hosts look
     * for barriers here instead.
     */
    milestones: z.array(milestoneSchema).max(LIMITS.milestones).optional(),
    /** False if hosts may not return to `previous`. A failed rollout then pauses instead of rolling back. */
    reversible: z.boolean().default(true),
    /**
     * Set if `reversible` is false only because of an irreversible image whose rollout was aborted since `previous`.
     * It is the version of that image, for display.
     */
    followsIrreversible: pastSchema.shape.version.optional(),
    /** The plan's nodes in rollout order. The first `canary` of them are the canaries. */
    roster: fastIfLong(z.array(nodeId).min(1).max(LIMITS.roster)),
    /** The tag by which the roster was sorted. Hosts ignore it; a later rollback or restart sorts by it too. */
    orderBy: z.string().max(LIMITS.tagKey).optional(),
    /**
     * Selects the members that must run the image once the plan is done, even if they are not in the roster. If absent,
     * as in restarts and all plans of fleetd 0.1, the plan applies only to its roster.
     */
    select: selectorSchema.optional(),
    strategy,
    coordination: coordination.default(NO_GATES.coordination),
    /** The number of nodes that update first and must all be healthy before the rest start. 0 for `rolling`. */
    canary: counter,
    /** With strategy `waves`: the cumulative node count at the end of each wave. The last is the whole roster. */
    waves: z.array(z.number().int().min(1)).max(LIMITS.waves).default([]),
    /** How long a wave or the canaries must stay healthy before the next stage, in milliseconds. */
    soak: counter.default(NO_GATES.soak),
    /** The final soak, in milliseconds. The rollout still rolls back if `maxFailed` nodes fail during it. */
    analysis: counter.default(NO_GATES.analysis),
    /** K: how many of the app's hosts may be down at once. With `surge`: how many extra hosts may exist at once. */
    maxUnavailable: z.number().int().min(1).max(LIMITS.roster),
    /** The limit on how many nodes may be down in each zone. If null, zones are ignored. */
    zones: zonesSchema.nullable().default(null),
    /** Nodes update only within these windows; an empty list allows any time. Rollbacks ignore them. */
    windows: z.array(windowSchema).max(LIMITS.windows).default([]),
    /** How long the new image must stay healthy before the permit is released, in milliseconds. */
    minHealthy: counter,
    /**
     * How long a node has to prove healthy after switching to the new image, in milliseconds. After that it switches
     * back.
     */
    deadline: z.number().int().min(1),
    /** The rollout pauses if no permit is granted or released for `deadline` plus this many milliseconds. */
    progressDeadline: z.number().int().min(1).default(NO_GATES.progressDeadline),
    /** The rollout rolls back when this many nodes have failed, or any canary has. */
    maxFailed: z.number().int().min(1),
    /** The plan's expiry, after which the rollout stops advancing. The target of a finished rollout stays valid. */
    notAfter: time,
    /** If true, hosts activate the image even if its digest was previously denied. */
    force: z.boolean(),
    /**
     * With `restart`, hosts that already run the image restart their program. With `rollback`, a host that has run the
     * image before reuses the settings from that time. Absent for an ordinary rollout.
     */
    purpose: z.enum(['restart', 'rollback']).optional(),
    /**
     * What a failed rollout does if it has no image to roll back to. By default it pauses. With `stop`, the rollout
     * ends and hosts stop the program.
     */
    onFailure: z.enum(['stop']).optional(),
    /**
     * If set, no host updates until one host has run the release's pre-deploy command successfully. This is a critical
     * field: see `markCritical`.
     */
    preDeploy: z.literal(true).optional(),
    /**
     * The app's placement once the plan is done. Null clears the placement, and omitting the field keeps it. A daemon
     * that does not know this field must reject the plan: see `markCritical`.
     */
    placement: placementSchema.nullable().optional(),
    /**
     * The snapshots that hosts restore for this plan. That of the plan's own app is restored while the host switches
     * releases, and the others before any host does. This is a critical field.
     */
    restores: z
      .array(z.object({ app: label, node: nodeId, repository: repositoryId, snapshot: digest }))
      .max(LIMITS.replicas)
      .optional(),
    /** The hosts that hand the app and its data to another, which then takes its turn. This is a critical field. */
    moves: z
      .array(z.object({ from: nodeId, to: nodeId }))
      .max(LIMITS.replicas)
      .optional(),
    /** Lets the plan's hosts start the app on whatever data they have, even none. */
    allowDataLoss: z.literal(true).optional(),
    /**
     * Whether the placement's failover time is only the default for an app without data. If so, the voters turn
     * failover off once the app has data. A plan that does not come from a deploy file may leave this out.
     */
    defaultFailover: z.boolean().optional(),
    /** With `placement.replicas`: the hosts that have the replicas once the plan is done. */
    assignment: z.array(nodeId).max(LIMITS.replicas).optional(),
    /** Only the voters act on this, so it is no critical field. */
    stack: stackPartSchema.optional(),
    reason,
  })
  .refine(plan => new Set(plan.roster).size === plan.roster.length, "the plan's roster lists the same node twice")
  .refine(
    ({ placement, assignment }) => (placement?.replicas == null) === (assignment === undefined),
    'a plan must set both a replica count and a host assignment, or neither',
  )
  .refine(plan => plan.canary <= plan.roster.length, 'the plan has more canaries than nodes')
  .refine(
    plan => (plan.strategy === 'canary') === plan.canary > 0,
    '"canary" must be at least 1 when "strategy" is "canary", and 0 otherwise',
  )
  .refine(
    plan => (plan.strategy === 'waves') === plan.waves.length > 0,
    '"waves" must list at least one wave when "strategy" is "waves", and be empty otherwise',
  )
  .refine(
    plan =>
      plan.waves.every((end, at) => end > (plan.waves[at - 1] ?? 0)) &&
      (plan.waves.at(-1) ?? plan.roster.length) === plan.roster.length,
    'the host counts in "waves" are cumulative: they must increase, and end at the number of hosts in the plan',
  )
  .refine(
    plan => plan.strategy !== 'at-once' || plan.maxUnavailable === plan.roster.length,
    '"maxUnavailable" must equal the number of hosts in the plan when "strategy" is "at-once"',
  )
  .refine(
    plan => plan.coordination === 'group' || plan.strategy === 'at-once',
    'local coordination requires strategy at-once, because it cannot limit how many nodes are down at the same time',
  )
  .refine(
    plan => plan.coordination === 'group' || plan.preDeploy === undefined,
    'a pre-deploy command cannot be used with local coordination, because voters are needed to ensure that the command runs only once',
  )
  .refine(
    ({ zones, roster }) =>
      zones === null || (zones.of.length === roster.length && zones.of.every(zone => zone < zones.names.length)),
    'the plan must give a valid zone for each host that it lists',
  )
export type Plan = z.infer<typeof planSchema>
export const PLAN: StatementKind<Plan> = { domain: 'fleetd/plan/1', schema: planSchema, maxBytes: LIMITS.plan }

/** An operator's command for a running rollout, or to write off a lost host. */
export const orderSchema = z
  .object({
    group: label,
    /** The generation of the rollout that this command applies to, or 0 if the group has had none yet. */
    generation: z.number().int().min(0),
    verb: z.enum(['pause', 'resume', 'promote', 'abort', 'undo', 'write-off', 'readmit']),
    /** The node to write off or readmit. */
    node: nodeId.optional(),
    reason,
  })
  .refine(
    ({ generation, verb }) => generation > 0 || isNodeVerb(verb),
    'this command requires a rollout, but none has been started in the group',
  )
export type Order = z.infer<typeof orderSchema>
export const ORDER: StatementKind<Order> = { domain: 'fleetd/order/1', schema: orderSchema, maxBytes: LIMITS.order }

/** Whether an order applies to a node rather than a rollout. Only operators may sign such orders. */
export const isNodeVerb = (verb: string): verb is 'write-off' | 'readmit' => verb === 'write-off' || verb === 'readmit'
