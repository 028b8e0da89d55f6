import * as z from 'zod'
import { enumOr, openEnum } from '../codec/newer.ts'
import { packedCoordinate } from '../coordinate.ts'
import { LIMITS } from '../limits.ts'
import { address, bytes, counter, digest, label, nodeClass, nodeId, reason, tags, time } from './fields.ts'
import { packOverflow, unpackOverflow } from './overflow.ts'
import type { StatementKind } from './statement.ts'
import { hostTags, joinTags, splitTags } from './tags.ts'

/** A service's name: one label of DNS (RFC 1035, 2.3.1), in lower case. */
export const serviceName = z
  .string()
  .regex(/^[a-z0-9](?:[a-z0-9-]{0,61}[a-z0-9])?$/, 'expected at most 63 lower-case letters, digits or dashes')
export const port = z.number().int().min(1).max(65_535)
/** An instance's relative share of traffic, as in SRV records (RFC 2782). 0 means that it is about to stop. */
export const weight = z.number().int().min(0).max(65_535)

export const serviceProtocol = z.enum(['tcp', 'udp'])

/** A network service that a node offers. */
export const serviceSchema = z.object({
  name: serviceName,
  port,
  protocol: openEnum(serviceProtocol),
  /** The instance's address on the private network, if it is not at the host's. */
  address: z.ipv4().optional().catch(undefined),
})
export type Service = z.infer<typeof serviceSchema>

/** A host's part of its group's private network. */
export const privateNetworkSchema = z.object({
  /** WireGuard's public key and UDP port. */
  key: z.string().regex(/^[A-Za-z0-9+/]{42}[AEIMQUYcgkosw048]=$/),
  port,
  /** The first address of each of the host's blocks. */
  blocks: z.array(z.ipv4()).max(32),
  /** `address` is that of the instance which gets the app's traffic, if one is running. */
  apps: z
    .array(
      z.object({
        stack: serviceName,
        name: serviceName,
        /** More names within the stack, in lower case. During an update, those of both releases. */
        aliases: z
          .array(
            z
              .string()
              .max(128)
              .regex(/^[a-z0-9_][a-z0-9_.-]*$/),
          )
          .max(32)
          .optional()
          .catch(undefined),
        subnet: z.ipv4(),
        address: z.ipv4().optional(),
        isHealthy: z.boolean(),
        services: z.array(z.object({ name: serviceName, isHealthy: z.boolean() })).max(LIMITS.services),
      }),
    )
    .max(2 * LIMITS.layers),
})
export type PrivateNetworkRecord = z.infer<typeof privateNetworkSchema>

/** A list of at most `max` items with distinct names. */
const byName = <T extends z.ZodType<{ name: string }>>(item: T, max: number) =>
  z
    .array(item)
    .max(max)
    .refine(list => new Set(list.map(({ name }) => name)).size === list.length, 'two entries have the same name')
    .readonly()

const presence = enumOr(z.enum(['here', 'left']), 'here')

export const MAX_UPGRADE_REASON = 200
/** Reports that a node refused a document that needs a newer fleetd. `reason` is printed after the node's name. */
export const needsUpgradeSchema = z.object({ kind: z.string().max(32), reason: z.string().max(MAX_UPGRADE_REASON) })
export type NeedsUpgrade = z.infer<typeof needsUpgradeSchema>

/**
 * A node's rarely changing description of itself, versioned by (epoch, seq). The epoch is persisted and incremented at
 * every start, so a restarted node's record is newer than any that its peers remember.
 */
export const recordSchema = z.object({
  node: nodeId,
  epoch: counter,
  seq: counter,
  /** `left`: the node left gracefully. Only the node itself can sign that. */
  presence,
  name: label,
  addresses: z.array(address).max(LIMITS.addresses),
  class: nodeClass,
  zone: label,
  group: label,
  tags: hostTags,
  /** fleetd's version. */
  version: z.string().max(64),
  /** The features that this fleetd supports (`FEATURES`). Parsing keeps unknown names. */
  features: z.array(z.string().max(32)).max(32).optional(),
  /** The memory available to releases on this host, in bytes. fleetd 0.1 and 0.2 do not report it. */
  memory: counter.optional(),
  /** For class intermittent: how long the node may be offline before it is overdue, in milliseconds. */
  contactDeadline: counter.optional(),
  /** For class intermittent: the node is on a metered link, and takes no part in routine gossip. */
  metered: z.literal(true).optional(),
  /** The node's CERTIFICATE envelope. It lets peers verify the record even if they have never connected to the node. */
  certificate: bytes(LIMITS.certificate),
  services: byName(serviceSchema, LIMITS.services).optional(),
  /** A form that this fleetd cannot read must not hide the member. */
  network: privateNetworkSchema.optional().catch(undefined),
  /**
   * Set if this host was launched to replace `node`. `host` is the name that `node` gave the new host in its launch
   * request. `claim` is a signed LAUNCH_CLAIM statement that proves both fields.
   */
  replaces: z.object({ node: nodeId, host: label, claim: bytes(LIMITS.claim) }).optional(),
  /** Set if the node has recently detected a second daemon running with the same node key. */
  duplicated: z.literal(true).optional(),
  needsUpgrade: needsUpgradeSchema.optional(),
})
export type NodeRecord = z.infer<typeof recordSchema>
export const RECORD: StatementKind<NodeRecord> = {
  domain: 'fleetd/record/1',
  schema: z.preprocess(
    unpackOverflow,
    recordSchema.extend({ tags, extendedTags: tags.optional() }).transform(joinTags),
  ),
  toWire: record => packOverflow(splitTags(record)),
  maxBytes: LIMITS.record,
  tooLarge: { subject: "this host's tags, services, addresses and invite", remedy: 'remove or shorten some tags' },
}

/** A layer's progress from one image to the next. */
export const layerState = openEnum(
  z.enum([
    'empty',
    'running',
    'fetching',
    'staged',
    'waiting',
    'draining',
    'starting',
    'verifying',
    'reverting',
    'failed',
  ]),
)
export type LayerState = z.infer<typeof layerState>

/**
 * `failing` means that one of a layer's checks is over its failure threshold. `unknown` means that no check has run
 * yet.
 */
export const knownHealth = z.enum(['passing', 'failing', 'unknown'])
export const health = enumOr(knownHealth, 'unknown')
export type Health = z.infer<typeof health>

/** Reports that a layer's program has files in FLEET_DATA or in a volume. */
const layerDataSchema = z.object({
  /** When the data was created, by the host's clock. It only orders hosts that the ledger does not list yet. */
  since: time,
  /** All files are below names that start with a dot. FLEET_DATA is also HOME, so they may be only caches. */
  hidden: z.literal(true).optional(),
})
export type LayerData = z.infer<typeof layerDataSchema>

/** Sums up the snapshots of an app on one host. */
export const snapshotStatusSchema = z.object({
  /** The time of the newest snapshot. Null before the first. */
  at: time.nullable(),
  /** How many other hosts hold that snapshot. */
  copies: counter,
  /** The time of the newest snapshot that would outlast this host. */
  safeAt: time.nullable(),
  problem: openEnum(z.enum(['overdue', 'too-few-copies', 'offsite-behind'])).optional(),
})
export type SnapshotStatus = z.infer<typeof snapshotStatusSchema>

export const layerStatusSchema = z.object({
  layer: label,
  /** The image in the current slot. */
  digest: digest.nullable(),
  /** The current image's label, `name:version`. */
  version: z
    .string()
    .max(2 * LIMITS.name)
    .nullable(),
  state: layerState,
  /** 0 to 1 while fetching, otherwise 1. */
  progress: z.number().min(0).max(1),
  /** The layer is the host itself, and is replaced by launching a new host first, without downtime. */
  surges: z.literal(true).optional(),
  /** The health of this layer alone. Absent from older daemons, which report only the whole host's health. */
  health: health.optional(),
  /** The run settings in the host's configuration differ from those that the running program was started with. */
  settingsChanged: z.literal(true).optional(),
  /** Replacing this layer may take down every app on the host. */
  wholeHost: z.literal(true).optional(),
  /** This layer can roll back to the operating system that the host was originally installed with. */
  restorable: z.literal(true).optional(),
  data: layerDataSchema.optional(),
  /** Set if the app's settings, or those of one that shares a volume with it, ask for snapshots. */
  snapshots: snapshotStatusSchema.optional().catch(undefined),
  /**
   * Nothing runs, and nothing should: the program has exited with 0, the app only runs a command in each deploy, or
   * an operator has stopped it.
   */
  completed: z.enum(['program', 'one-shot', 'stopped']).optional().catch(undefined),
})
export type LayerStatus = z.infer<typeof layerStatusSchema>

export const serviceReportSchema = z.object({ name: serviceName, health, weight })
export type ServiceReport = z.infer<typeof serviceReportSchema>

/**
 * The state of a host promise. `unknown`: too few check results so far. `repairing`: broken, with a repair running.
 * `suspended`: not enforced while its layer is being replaced or is not yet installed.
 */
export const promiseState = enumOr(z.enum(['unknown', 'kept', 'broken', 'repairing', 'suspended']), 'unknown')
export type PromiseState = z.infer<typeof promiseState>

/** The status of one host promise: a health objective that the host checks and tries to repair. */
export const promiseReportSchema = z.object({
  name: serviceName,
  state: promiseState,
  /**
   * For how much of the observed time in the last 24 hours the promise's check passed, in thousandths. Absent without
   * data.
   */
  kept: z.number().int().min(0).max(1000).optional(),
  /** Why the health objective is not met, if it is not. */
  reason: z.string().max(100),
  /** When the monitored condition last failed, and when a repair last began. */
  brokenAt: time.optional(),
  repairedAt: time.optional(),
})
export type PromiseReport = z.infer<typeof promiseReportSchema>

/**
 * A compact summary of a node's image replicas. The node holds every image assigned to it, except those in `lacking`.
 * The `of` field identifies the assigned images by the SHA-256 of their sorted hex digests.
 */
const inventorySchema = z.object({ of: digest, lacking: z.array(digest).max(LIMITS.lackingCopies) })
export type Inventory = z.infer<typeof inventorySchema>

export const MAX_HOST_TROUBLES = 4
export const MAX_TROUBLE_CAUSE = 400

/** What only the host itself can notice. `subject` is a directory or a domain. */
const hostTroubleSchema = z.object({
  kind: openEnum(z.enum(['disk', 'certificate'])),
  subject: z.string().max(253),
  cause: z.string().max(MAX_TROUBLE_CAUSE),
})
export type HostTrouble = z.infer<typeof hostTroubleSchema>

/** A node's health report: small and frequently updated. Its (epoch, seq) is counted separately from the record's. */
export const healthReportSchema = z.object({
  node: nodeId,
  epoch: counter,
  seq: counter,
  health,
  /** Why the node is not passing. */
  reason,
  layers: z.array(layerStatusSchema).max(LIMITS.layers),
  /** Images that the node holds or is fetching, so that peers know where to download from. */
  images: z.array(digest).max(LIMITS.images),
  /** The first `whole` entries of `images` are complete. */
  whole: counter.optional(),
  /** The positions of the `layers` whose images are complete, but left out of `images` to save room. */
  wholeLayers: z.array(counter).max(LIMITS.layers).optional(),
  /** Present if the node holds more replicas than `images` can list. */
  inventory: inventorySchema.optional(),
  /** The node has no space for its assigned replicas, so other nodes must take them. */
  full: z.boolean().optional(),
  /** The kinds of taint on the node's slots. */
  taint: z.array(label).max(8),
  /** The operator's reason for draining the host; absent if it is not drained. */
  drained: reason.optional(),
  /** The node's network coordinate (`packCoordinate`), once it has measured a round trip. */
  coordinate: packedCoordinate.optional(),
  /** The health of the record's services. A service that is missing here does not count as healthy. */
  services: byName(serviceReportSchema, LIMITS.services).optional(),
  promises: byName(promiseReportSchema, LIMITS.promises).optional(),
  troubles: z.array(hostTroubleSchema).max(MAX_HOST_TROUBLES).readonly().optional().catch(undefined),
})
export type HealthReport = z.infer<typeof healthReportSchema>
export const HEALTH_REPORT: StatementKind<HealthReport> = {
  domain: 'fleetd/vitals/1',
  schema: z.preprocess(unpackOverflow, healthReportSchema),
  toWire: packOverflow,
  maxBytes: LIMITS.healthReport,
}

/**
 * One node's report that another (`subject`) may be down. It applies to the subject's member record with this (epoch,
 * seq), and a newer record refutes it. If the signer is not assigned to monitor the subject, a much longer timeout
 * applies. Suspicions and force-leaves are the only statements about another node's liveness.
 */
export const suspicionSchema = z.object({
  subject: nodeId,
  epoch: counter,
  seq: counter,
  /**
   * The cause of the suspicion. `silence`: the daemon does not answer probes. `unreachable`: its host has also stopped
   * answering TCP connections. `refused`: the host refuses the connection, so the process is gone.
   */
  evidence: enumOr(z.enum(['silence', 'unreachable', 'refused']), 'silence'),
  since: time,
})
export type Suspicion = z.infer<typeof suspicionSchema>
export const SUSPICION: StatementKind<Suspicion> = {
  domain: 'fleetd/suspicion/1',
  schema: suspicionSchema,
  maxBytes: LIMITS.suspicion,
}

/**
 * Marks a failed or departed node as left (`force-leave`). With `prune`, the node is also removed from the member list.
 * A dismissal cannot evict a live node: it applies only to one version of the subject's record, and only members that
 * have themselves seen the subject fail honour it.
 */
export const dismissalSchema = z.object({
  subject: nodeId,
  epoch: counter,
  seq: counter,
  presence,
  prune: z.boolean(),
})
export type Dismissal = z.infer<typeof dismissalSchema>
export const DISMISSAL: StatementKind<Dismissal> = {
  domain: 'fleetd/dismissal/1',
  schema: dismissalSchema,
  maxBytes: LIMITS.dismissal,
}
