import * as z from 'zod'
import type { MemberSnapshot } from '../../../membership/index.ts'
import {
  capabilitiesOf,
  type Digest,
  fields,
  type HostVerdict,
  hostProgressSchema,
  hostVerdictSchema,
  isReachable,
  LIMITS,
  layerStatusSchema,
  type Manifest,
  type NodeId,
  type Preflight,
  preflightSchema,
  type Random,
  toFleetError,
} from '../../../protocol/index.ts'
import type { ImageStore } from '../../../rollout/index.ts'
import { timeLimit } from '../../base/time-limit.ts'
import type { DataOwners } from '../../host/drivers/index.ts'
import type { Network } from '../../network/index.ts'
import { defineRpc, message } from '../../network/rpc/define.ts'
import type { LayerView } from '../layer/layer.ts'
import { type AppIsolation, type Forecast, forecastSchema } from './isolation.ts'
import { createManifestLookup } from './manifest-lookup.ts'
import { type ProgramUsers, programUsersSchema } from './program-users.ts'
import { createProgressFeed, type ProgressFeed } from './progress-feed.ts'

const REPORT_TIMEOUT_MS = 2_000
const USERS_TIMEOUT_MS = 5_000
const PREFLIGHT_TIMEOUT_MS = 20_000
const MANIFEST_TIMEOUT_MS = 20_000
const MAX_MESSAGE_BYTES = 2 * LIMITS.manifest
const MAX_WARNINGS = 8

const warningsSchema = z.array(z.string().max(LIMITS.reason)).max(MAX_WARNINGS)
const shortened = (warnings: readonly string[]): string[] =>
  warnings.slice(0, MAX_WARNINGS).map(text => text.slice(0, LIMITS.reason))

const reportSchema = z.object({
  /** The layer's status, which is fresher than gossip. Null if the host no longer reports the layer. */
  status: layerStatusSchema.nullable(),
  /** The reason for the layer's health. */
  reason: z.string().max(LIMITS.reason),
  /** Explains what the layer is waiting for, or why it is idle. */
  explanation: z.string().max(LIMITS.reason),
  warnings: warningsSchema.optional(),
  /** Set if a service fails its own checks. */
  failingService: z.string().max(LIMITS.reason).optional(),
  /** The layer's previous image, which is still installed beside the current one. */
  previous: z
    .object({
      digest: fields.digest,
      version: z
        .string()
        .max(2 * LIMITS.name + 1)
        .nullable(),
    })
    .nullable(),
  /** The plan that `progress` is about. */
  plan: fields.digest.nullable(),
  progress: hostProgressSchema,
})
export type LayerReport = z.infer<typeof reportSchema>

/** A preflight question, and the deployer key that will sign the release. The key is null for an operator. */
const inquirySchema = z.object({ question: preflightSchema, deployer: fields.publicKey.nullable() })
export type Inquiry = z.infer<typeof inquirySchema>

/** RPCs about apps, which every member serves. A call to this node skips the network. */
export interface AppPeers {
  /** Fetches a host's report on a layer. Null if the host has no such layer. */
  report(node: NodeId, layer: string, signal: AbortSignal): Promise<LayerReport | null>
  /** The rollout progress that hosts push to this node. Only hosts with `pushesProgress` do so. */
  readonly progress: ProgressFeed
  preflight(node: NodeId, question: Preflight, signal: AbortSignal): Promise<HostVerdict>
  /** Asks which user and volumes a host would allow a release. Rejects if the host runs fleetd 0.3 or older. */
  forecast(node: NodeId, inquiry: Inquiry, signal: AbortSignal): Promise<Forecast>
  /**
   * Fetches the OS users that a host's programs run as, or would run as once `candidate` is deployed. Rejects if the
   * host runs fleetd 0.2.
   */
  programUsers(node: NodeId, candidate: Preflight | null, signal: AbortSignal): Promise<ProgramUsers>
  /** Asks a host whether an operator has put data of an app on its disk. Needs `tracksAppData`. */
  hasRestoredData(node: NodeId, app: string, signal: AbortSignal): Promise<boolean>
  /** Fetches the faults that a host finds in the private network. Needs `joinsPrivateNetwork`. */
  networkWarnings(node: NodeId, signal: AbortSignal): Promise<string[]>
  /**
   * Looks up an image's manifest. Returns undefined if no responding member has the image. Unlike an image fetch, this
   * stores nothing and does not rely on signatures.
   */
  manifest(image: Digest, signal: AbortSignal): Promise<Manifest | undefined>
}

export interface AppPeersInit {
  readonly network: Network
  readonly members: () => readonly MemberSnapshot[]
  /** Makes a metered host fetch the health reports, which name the holders of an image. */
  readonly refreshMembers: () => void
  readonly store: Pick<ImageStore, 'image' | 'manifestBytes'>
  readonly layers: readonly LayerView[]
  readonly preflight: (question: Preflight, signal: AbortSignal) => Promise<HostVerdict>
  readonly forecast: AppIsolation['forecast']
  readonly programUsers: (candidate: Preflight | null) => Promise<ProgramUsers>
  readonly dataOwners: Pick<DataOwners, 'inspect'>
  readonly networkWarnings: () => readonly string[]
  readonly random: Random
}

export function createAppPeers(init: AppPeersInit): AppPeers {
  const { network, members, store, layers, preflight, programUsers, random } = init

  /** Registers an RPC service that changes nothing, and returns its client function. */
  function rpc<Q, A>(
    service: string,
    schemas: { readonly question: z.ZodType<Q>; readonly answer: z.ZodType<A>; readonly timeoutMs: number },
    answer: (question: Q, signal: AbortSignal) => A | Promise<A>,
  ): (node: NodeId, question: Q, signal: AbortSignal) => Promise<A> {
    const request = message(schemas.question, MAX_MESSAGE_BYTES)
    const definition = defineRpc(service, { request, response: message(schemas.answer, MAX_MESSAGE_BYTES) })
    definition.serve(network, (question, _from, signal) => answer(question, signal))
    return async (node, question, signal) => {
      const limit = timeLimit(schemas.timeoutMs, signal)
      if (node === network.self) return answer(question, limit)
      const ask = (): Promise<A> => definition.call(network, node, question, limit)
      // Retry once, because the peer may close a connection that it no longer needs while the request is in flight.
      return ask().catch(error => {
        if (toFleetError(error).code !== 'unavailable') throw error
        return ask()
      })
    }
  }

  const manifestBytes = rpc(
    'manifest',
    { question: fields.digest, answer: fields.bytes(LIMITS.manifest).nullable(), timeoutMs: MANIFEST_TIMEOUT_MS },
    async image => (await store.manifestBytes(image)) ?? null,
  )
  const networkWarnings = rpc(
    'network-warnings',
    { question: z.null(), answer: warningsSchema, timeoutMs: USERS_TIMEOUT_MS },
    () => shortened(init.networkWarnings()),
  )
  const lookUp = createManifestLookup({
    holders(image) {
      init.refreshMembers()
      return members().flatMap(member => (canBeAsked(member) && member.images.includes(image) ? member.id : []))
    },
    isConnected: node => network.routeTo(node) !== undefined,
    request: (node, image) => manifestBytes(node, image, new AbortController().signal),
    random,
  })

  return {
    progress: createProgressFeed(network, layers),
    report: rpc(
      'layer-report',
      { question: fields.label, answer: reportSchema.nullable(), timeoutMs: REPORT_TIMEOUT_MS },
      async name => {
        const layer = layers.find(each => each.name === name)
        if (layer === undefined) return null
        const warnings = shortened(await layer.warnings())
        const reason = layer.health().reason.slice(0, LIMITS.reason)
        const failingService = layer.failingService()?.slice(0, LIMITS.reason)
        return {
          ...(failingService && { failingService }),
          status: layer.isGone() ? null : layer.status(),
          reason,
          warnings,
          explanation: layer.explain().slice(0, LIMITS.reason),
          previous: layer.previous(),
          ...layer.progress(),
        }
      },
    ),
    preflight: rpc(
      'preflight',
      { question: preflightSchema, answer: hostVerdictSchema, timeoutMs: PREFLIGHT_TIMEOUT_MS },
      preflight,
    ),
    forecast: rpc(
      'isolation-forecast',
      { question: inquirySchema, answer: forecastSchema, timeoutMs: USERS_TIMEOUT_MS },
      ({ question, deployer }) => init.forecast(question, deployer),
    ),
    programUsers: rpc(
      'program-users',
      { question: preflightSchema.nullable(), answer: programUsersSchema, timeoutMs: USERS_TIMEOUT_MS },
      programUsers,
    ),
    hasRestoredData: rpc(
      'restored-data',
      { question: fields.label, answer: z.boolean(), timeoutMs: USERS_TIMEOUT_MS },
      async app => (await init.dataOwners.inspect(app)) === 'restored',
    ),
    networkWarnings: (node, signal) => networkWarnings(node, null, signal),
    manifest: async (image, signal) => store.image(image)?.manifest ?? lookUp(image, signal),
  }
}

/** Whether a member is reachable and new enough to serve the `AppPeers` RPCs. */
export const canBeAsked = (member: Pick<MemberSnapshot, 'status' | 'features'>): boolean =>
  isReachable(member) && capabilitiesOf(member).answersAboutApps
