import * as z from 'zod'
import { LIMITS } from '../limits.ts'
import { catalogSchema, snapshotSchema } from '../statements/data.ts'
import { counter, digest, label, nodeId, publicKey, reason, repositoryId, time } from '../statements/fields.ts'
import { list } from './fields.ts'
import type { Route } from './route.ts'

/** What a host is doing with an app's data. */
export const dataProgressSchema = z.object({
  step: z.string().max(LIMITS.reason),
  bytes: counter.optional(),
  totalBytes: counter.optional(),
})
export type DataProgress = z.infer<typeof dataProgressSchema>

export const offsiteSnapshotSchema = z.object({
  id: digest,
  at: time,
  host: z.string().max(256),
  /** These are null for a snapshot that fleetd did not take. */
  group: z.string().max(256).nullable(),
  app: z.string().max(256).nullable(),
  /** The apps that share its volumes, and are in the snapshot too. */
  apps: z.array(z.string().max(256)).max(LIMITS.layers),
  release: z.string().max(512).nullable(),
  reason: z.string().max(256).nullable(),
  /** If the app's present host took it, the time when that began to take snapshots. */
  ownSince: time.nullable(),
})
export type OffsiteSnapshot = z.infer<typeof offsiteSnapshotSchema>

/** What a host answers when it has carried out an order about data. */
export const dataResultSchema = z.object({
  /** The snapshot that was taken: on request, or of the data that was replaced. */
  snapshot: snapshotSchema.optional(),
  /** The hosts that hold a copy of it. */
  copies: z.array(label).max(LIMITS.snapshotCopies).optional(),
  /** Where the data that was replaced is kept, if it is in no snapshot. */
  keptAt: z.string().max(4096).optional(),
  offsite: z.array(offsiteSnapshotSchema).max(LIMITS.offsiteSnapshots).optional(),
  warnings: z.array(reason).max(16).optional(),
})
export type DataResult = z.infer<typeof dataResultSchema>

const hostSchema = z.object({ node: nodeId, name: z.string() })

const repositoryViewSchema = catalogSchema
  .pick({ group: true, app: true, apps: true, stack: true, since: true })
  .extend({
    repository: repositoryId,
    isDamaged: z.boolean(),
    /** The host that took the snapshots. */
    owner: hostSchema.extend({ reachable: z.boolean(), runsApp: z.boolean() }),
    /** The repository's key, encrypted for each operator, in base64. */
    sealedKeys: list(z.object({ operator: publicKey, sealed: z.string() })),
    /** Oldest first. `hosts` have the snapshot whole, and may include the owner. */
    snapshots: list(snapshotSchema.omit({ sequence: true }).extend({ hosts: list(hostSchema) })),
  })
export type RepositoryView = z.infer<typeof repositoryViewSchema>
export type SnapshotView = RepositoryView['snapshots'][number]

export const verdictOnCopySchema = z.object({
  repository: repositoryId,
  files: counter,
  damaged: counter,
  /** Why the damaged files were not replaced. */
  problem: reason.nullable(),
})
export type VerdictOnCopy = z.infer<typeof verdictOnCopySchema>

export const DATA_ROUTES = {
  'GET /v1/data/:group': {
    summary: "List the snapshots that a group's hosts hold, and what those are doing with their apps' data",
    params: z.strictObject({ group: label }),
    query: z.strictObject({ app: label.optional() }),
    result: z.object({
      group: label,
      repositories: list(repositoryViewSchema),
      activities: list(hostSchema.extend({ app: label, progress: dataProgressSchema })),
      /** The data that hosts have kept of apps that failed over from them. It has the writes that the snapshot lacked. */
      kept: list(hostSchema.extend({ app: z.string(), path: z.string() })),
      /** The names of the hosts that did not answer. */
      unreachable: list(z.string()),
    }),
  },
  'POST /v1/data/:group/:app/verify': {
    summary: "Have each host read its copy of an app's snapshots, and replace damaged files",
    params: z.strictObject({ group: label, app: label }),
    /** Sent when a host has finished. */
    events: hostSchema,
    result: z.object({ copies: list(verdictOnCopySchema.extend(hostSchema.shape)), unreachable: list(z.string()) }),
  },
} as const satisfies Record<string, Route>
