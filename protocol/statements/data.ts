import * as z from 'zod'
import { openEnum } from '../codec/newer.ts'
import { LIMITS } from '../limits.ts'
import { resticRepository } from '../settings/data.ts'
import { volumeName } from '../settings/files.ts'
import { bytes, counter, digest, label, nodeId, publicKey, repositoryId, time } from './fields.ts'
import type { StatementKind } from './statement.ts'

const version = z.string().max(2 * LIMITS.name + 1)

export const snapshotSchema = z.object({
  /** restic's id. */
  id: digest,
  /** The instant that the snapshot shows. */
  at: time,
  reason: openEnum(z.enum(['schedule', 'manual', 'deploy', 'restore'])),
  kind: openEnum(z.enum(['files', 'dump'])),
  bytes: counter,
  pauseMs: counter,
  /** The release that was running, as `name:version`. */
  release: version.nullable(),
  /** The rollout that it was taken for, which took `app` from the release `from` to the one named `to`. */
  before: z.object({ app: label, from: digest.nullable(), to: version, generation: counter }).optional(),
  /** The first catalog that lists it. */
  sequence: counter,
  isOffsite: z.literal(true).optional(),
  /** The app's data on that host has since been replaced, as by a restore or a purge. */
  isOutdated: z.literal(true).optional(),
})
export type Snapshot = z.infer<typeof snapshotSchema>

/** Describes a restic repository. Only the host that signs it ever writes to that repository. */
export const catalogSchema = z.object({
  repository: repositoryId,
  sequence: counter,
  /** When the repository was made, or the app last came to its host or started empty there. */
  since: time,
  /** `damaged`: files are lost, so nothing is added. `deleted`: this only tells holders to delete their copies. */
  state: z.enum(['active', 'damaged', 'deleted']),
  group: label,
  /** The app whose settings apply. */
  app: label,
  /** Every app whose FLEET_DATA is in a snapshot. */
  apps: z.array(label).min(1).max(LIMITS.layers),
  stack: label.nullable(),
  /** The signer's name. */
  host: label,
  /** The SHA-256 of the list of the repository's files. */
  files: digest,
  /** The SHA-256 of the repository's key. */
  keyDigest: digest,
  /** The key, encrypted for each operator. */
  sealedKeys: z.array(z.object({ operator: publicKey, sealed: bytes(128) })).max(64),
  /** Oldest first. */
  snapshots: z.array(snapshotSchema).max(LIMITS.snapshots),
})
export type Catalog = z.infer<typeof catalogSchema>
export const CATALOG: StatementKind<Catalog> = {
  domain: 'fleetd/snapshot-catalog/1',
  schema: catalogSchema,
  maxBytes: LIMITS.catalog,
}

export const snapshotSourceSchema = z.discriminatedUnion('type', [
  /** A repository that hosts of this fleet hold. `group` and `app` are those of its catalog. */
  z.object({ type: z.literal('fleet'), group: label, app: label, repository: repositoryId, snapshot: digest }),
  /** Any restic repository. Without `repository`, it is the app's offsite one. */
  z.object({ type: z.literal('offsite'), repository: resticRepository.nullable(), snapshot: digest }),
])
export type SnapshotSource = z.infer<typeof snapshotSourceSchema>

const dataActionSchema = z.discriminatedUnion('type', [
  z.object({ type: z.literal('snapshot') }),
  /** `prepare` does all that a restore does before it stops the app. */
  z.object({
    type: z.enum(['restore', 'prepare']),
    source: snapshotSourceSchema,
    /** Takes no snapshot of the present data first. */
    allowDataLoss: z.literal(true).optional(),
  }),
  /** Without `source`, the present data. */
  z.object({ type: z.literal('export'), source: snapshotSourceSchema.nullable() }),
  /** With `volume`, the tar replaces only that volume. */
  z.object({ type: z.literal('import'), volume: volumeName.nullable() }),
  z.object({ type: z.literal('list-offsite'), repository: resticRepository.nullable() }),
  z.object({ type: z.literal('delete-snapshot'), repository: repositoryId, snapshot: digest }),
  z.object({ type: z.literal('delete-repositories'), repositories: z.array(repositoryId).max(LIMITS.replicas) }),
])
export type DataAction = z.infer<typeof dataActionSchema>

/** An order that lets one of its signers have a host act on an app's data, once. */
export const dataOrderSchema = z.object({
  group: label,
  app: label,
  node: nodeId,
  action: dataActionSchema,
  nonce: z.string().max(64),
  notAfter: time,
})
export type DataOrder = z.infer<typeof dataOrderSchema>
export const DATA_ORDER: StatementKind<DataOrder> = {
  domain: 'fleetd/data-order/1',
  schema: dataOrderSchema,
  maxBytes: LIMITS.runOrder,
}
