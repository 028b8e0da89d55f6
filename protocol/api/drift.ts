import * as z from 'zod'
import { LIMITS } from '../limits.ts'
import { counter, digest, label, nodeId, time } from '../statements/fields.ts'
import { list, nodeRef } from './fields.ts'
import { standingSchema } from './rollouts.ts'

const text = z.string().max(2048)

export const taintViewSchema = z.object({
  why: z.enum(['manual', 'drift', 'hotfix', 'age', 'promise']),
  reason: text,
  by: text,
  at: time,
  /** When the slot is due to be reinstalled for this reason. */
  due: time,
})
export type TaintView = z.infer<typeof taintViewSchema>

/** What one layer of a node runs, and how that compares with its image. */
export const layerDriftSchema = z.object({
  layer: label,
  image: digest.nullable(),
  version: z.string().max(512).nullable(),
  /** When the slot became current; null if unknown. */
  since: time.nullable(),
  /** When the slot will reach its layer's maximum age. Null if the layer has no maximum age. */
  until: time.nullable(),
  marks: list(taintViewSchema),
  /** The slot's last comparison with its image. Null if it has not been compared yet. */
  compared: z
    .object({
      at: time,
      files: counter,
      bytes: counter,
      /** The differences found, truncated to the first 64. `total` is the full count. */
      differences: z.array(z.object({ path: z.string().max(4096), what: z.string().max(32) })).max(64),
      total: counter,
      /** Why the comparison failed; null if it succeeded. */
      error: text.nullable(),
    })
    .nullable(),
})
export type LayerDrift = z.infer<typeof layerDriftSchema>

/** A host that an operator has taken out of service. */
export const drainSchema = z.object({
  /**
   * The drain's phase. In `leave`, the drain hooks are running. In `stay`, the host is out of service. In `return`, it
   * is going back into service. In `release`, it is back in service and is releasing its permit.
   */
  act: z.enum(['leave', 'stay', 'return', 'release']),
  token: counter,
  since: time,
  reason: text,
  /** The operators who signed the order. */
  by: text,
  /**
   * Why the drain was undone without an operator's order, or a note that the host came back unhealthy. Otherwise ''.
   */
  failure: text,
  /** What the drain is waiting for, as a sentence; '' if nothing. */
  waitingFor: text,
})
export type DrainView = z.infer<typeof drainSchema>

export const consentSchema = z.object({
  until: time,
  /**
   * The plan that has used this approval to replace the host, or null if none has. No other plan may use it afterwards.
   */
  plan: digest.nullable(),
  reason: text,
  /** The operators who gave the consent. */
  by: text,
})
export type ConsentView = z.infer<typeof consentSchema>

export const driftReportSchema = z.object({
  layers: z.array(layerDriftSchema).max(LIMITS.layers),
  /** The node's current drain, or null if it is in service. */
  drain: drainSchema.nullable().default(null),
  /** Why the last drain failed, or a note that the host was unhealthy when it returned to service. Otherwise ''. */
  drainFailure: z.string().default(''),
  /** An operator's approval for a rollout to replace this host. Null if there is none or it has expired. */
  consent: consentSchema.nullable().default(null),
})
export type DriftReport = z.infer<typeof driftReportSchema>

export const driftReportViewSchema = driftReportSchema.extend({ node: nodeId, name: z.string() })
export type DriftReportView = z.infer<typeof driftReportViewSchema>
export const driftQuerySchema = z.strictObject({ node: nodeRef.optional() })
export const scanSchema = z.strictObject({ node: nodeRef.optional() })

export const hotfixesSchema = z.object({
  hotfixes: list(z.object({ node: nodeId, name: z.string(), layer: label, mark: taintViewSchema })),
  /** Members that report a hotfix but did not answer. */
  silent: list(z.object({ node: nodeId, name: z.string() })),
})
export type Hotfixes = z.infer<typeof hotfixesSchema>

const ran = { digest: digest.nullable(), version: z.string().nullable() }
/** What members run, compared with the targets in their groups' ledgers. */
export const divergenceSchema = z.object({
  layers: list(
    z.object({
      group: label,
      layer: label,
      wanted: z.object({ digest, version: z.string().nullable() }).nullable(),
      running: list(
        z.object({
          ...ran,
          nodes: counter,
          /** When this image was last rolled out to the group; null if that is no longer in the ledger's history. */
          since: time.nullable(),
        }),
      ),
      stragglers: list(
        z.object({
          node: nodeId,
          name: z.string(),
          ...ran,
          /**
           * When the node stopped matching the target image. Null if the ledger's history does not go back that far.
           */
          since: time.nullable(),
          // `state` is absent if the daemon is an older version, or if the member only needs a restart.
          ...standingSchema.partial({ state: true }).shape,
        }),
      ),
      /** The number of members that do not run the target image because its plan does not select them. */
      unselected: counter.optional(),
      /**
       * Set if the layer is the hosts' operating system. A member with no image then runs its originally installed
       * system.
       */
      wholeHost: z.literal(true).optional(),
    }),
  ),
  /** Groups whose ledger could not be read and is not cached. */
  unknown: list(label),
})
export type Divergence = z.infer<typeof divergenceSchema>
