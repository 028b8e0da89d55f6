import { join } from 'node:path'
import type { Logger } from 'pino'
import * as z from 'zod'
import { createTokenBucket } from '../../../membership/index.ts'
import {
  type Digest,
  type Evidence,
  type EvidenceList,
  type EvidenceView,
  encodeEvidence,
  evidenceSchema,
  FleetError,
  fields,
  type Millis,
  type NodeId,
  openEvidence,
  sha256,
  toFleetError,
} from '../../../protocol/index.ts'
import { timeLimit, unlessAborted } from '../../base/time-limit.ts'
import type { AuditWriter } from '../../cluster/audit/index.ts'
import type { Network } from '../../network/index.ts'
import { BYTES, defineRpc, EMPTY, message } from '../../network/rpc/define.ts'
import { type EvidenceBundle, openBundles } from './bundles.ts'

/** How many other nodes store a copy of each evidence bundle. */
const COPIES = 2
const REQUEST_TIMEOUT_MS = 5_000
/** The delay before trying again to copy a bundle that too few peers have stored. */
const COPY_RETRY_MS = 10_000
/** The rate limit for diagnostic bundles that peers send here for safekeeping: a burst of 64, then one a minute. */
const RECEIVE_LIMIT = { burst: 64 * 60, rate: 1, each: 60 }

const listSchema = z
  .array(
    z.object({
      digest: fields.digest,
      bytes: fields.counter,
      evidence: z.object({
        node: fields.nodeId,
        name: fields.label,
        layer: fields.label,
        version: z.string().max(512).nullable(),
        at: fields.time,
        cause: evidenceSchema.shape.cause,
        reason: z.string().max(2048),
      }),
    }),
  )
  .max(2_048)
const KEEP = defineRpc('evidence-keep', { request: BYTES, response: EMPTY })
const LIST = defineRpc('evidence-list', {
  request: EMPTY,
  response: message<readonly EvidenceBundle[]>(listSchema.catch([])),
})
/** A request that names no digest is answered like one for an unknown bundle. */
const GET = defineRpc('evidence-get', { request: message(fields.digest.nullable().catch(null), 128), response: BYTES })

/** Stores evidence locally and on two peers, because whatever broke a host may destroy its disk too. */
export interface EvidenceStore {
  /**
   * Stores evidence locally, then copies it to peers in the background. Errors are only logged, so that they cannot
   * block a rollout.
   */
  keep(evidence: Evidence): Promise<void>
  /** Waits up to `timeoutMs` for one attempt to send peers the diagnostic bundles that have too few copies. */
  copied(timeoutMs: number): Promise<void>
  /** Lists the bundles on all members that respond. */
  list(node: NodeId | undefined, signal: AbortSignal): Promise<EvidenceList>
  /**
   * Fetches a bundle of diagnostic data from any member that has it. Throws `not-found` if no bundle matches
   * `digestPrefix`, or `conflict` if several do.
   */
  get(digestPrefix: string, signal: AbortSignal): Promise<EvidenceView>
  stop(): Promise<void>
}

export async function createEvidence(init: {
  readonly directory: string
  readonly network: Network
  /** The live members, in any order. */
  readonly alive: () => readonly NodeId[]
  /** Metered hosts are given no copies. */
  readonly isMetered?: (node: NodeId) => boolean
  readonly nameOf: (node: NodeId) => string
  readonly note: AuditWriter
  readonly now: () => Millis
  readonly log: Logger
}): Promise<EvidenceStore> {
  const { network, note, now, log } = init
  const bundles = await openBundles(join(init.directory, 'evidence'), log)
  const throttle = createTokenBucket(RECEIVE_LIMIT.rate, RECEIVE_LIMIT.burst)
  const stopping = new AbortController()
  /** For each of this node's evidence bundles that needs more copies, the peers that already have one. */
  const lacking = new Map<Digest, Set<NodeId>>()
  let offering: Promise<void> | undefined
  let again: NodeJS.Timeout | undefined

  const limit = (signal: AbortSignal): AbortSignal => timeLimit(REQUEST_TIMEOUT_MS, signal, stopping.signal)

  const auditEvicted = (gone: readonly EvidenceBundle[]): void => {
    for (const { digest, evidence } of gone)
      note({
        kind: 'evidence',
        subject: evidence.name,
        text: `evidence bundle ${digest.slice(0, 12)} (logs and changed files) from ${evidence.name} was deleted to make room for newer bundles`,
        detail: { digest, node: evidence.node, state: 'gone' },
      })
  }

  KEEP.serve(network, async (body, from) => {
    const evidence = openEvidence(body)
    if (evidence.node !== from)
      throw new FleetError(
        'unauthorized',
        'refused to store the evidence bundle: a node may submit only its own evidence',
      )
    const digest = sha256(body)
    if (bundles.has(digest)) return
    if (!throttle.take(now(), RECEIVE_LIMIT.each))
      throw new FleetError(
        'unavailable',
        'this node is receiving evidence bundles faster than its rate limit allows; try again later',
      )
    auditEvicted(await bundles.put(digest, body, evidence))
  })
  LIST.serve(network, () => bundles.list())
  GET.serve(network, async digest => {
    const bytes = digest === null ? undefined : await bundles.get(digest)
    if (bytes === undefined) throw new FleetError('not-found', 'this node does not have the requested evidence bundle')
    return bytes
  })

  const offerOne = async (digest: Digest, holders: Set<NodeId>): Promise<void> => {
    const bytes = await bundles.get(digest)
    if (bytes === undefined) return void lacking.delete(digest)
    for (const node of init.alive()) {
      if (holders.size >= COPIES) break
      if (holders.has(node) || node === network.self || init.isMetered?.(node)) continue
      try {
        await KEEP.call(network, node, bytes, limit(stopping.signal))
        holders.add(node)
      } catch (error) {
        log.debug({ node, reason: toFleetError(error).message }, 'failed to copy an evidence bundle to a peer')
      }
    }
    if (holders.size >= COPIES) lacking.delete(digest)
  }
  const offer = (): void => {
    clearTimeout(again)
    offering ??= (async () => {
      for (const [digest, holders] of lacking) await offerOne(digest, holders)
    })().finally(() => {
      offering = undefined
      if (lacking.size > 0 && !stopping.signal.aborted) again = setTimeout(offer, COPY_RETRY_MS).unref()
    })
  }

  const listAt = async (node: NodeId, signal: AbortSignal): Promise<readonly EvidenceBundle[]> =>
    node === network.self ? bundles.list() : LIST.call(network, node, undefined, limit(signal))
  const everywhere = async (
    signal: AbortSignal,
  ): Promise<Map<Digest, { bundle: EvidenceBundle; holders: NodeId[] }>> => {
    const nodes = [network.self, ...init.alive().filter(node => node !== network.self)]
    const answers = await Promise.allSettled(nodes.map(node => listAt(node, signal)))
    const all = new Map<Digest, { bundle: EvidenceBundle; holders: NodeId[] }>()
    for (const [at, answer] of answers.entries())
      for (const bundle of answer.status === 'fulfilled' ? answer.value : []) {
        const known = all.get(bundle.digest)
        if (known === undefined) all.set(bundle.digest, { bundle, holders: [nodes[at]!] })
        else known.holders.push(nodes[at]!)
      }
    return all
  }

  return {
    async keep(evidence) {
      const { digest, bytes } = encodeEvidence(evidence)
      try {
        auditEvicted(await bundles.put(digest, bytes, evidence))
      } catch (error) {
        log.error({ err: error, layer: evidence.layer }, 'failed to save evidence (logs and changed files) to disk')
        return
      }
      note({
        kind: 'evidence',
        subject: evidence.layer,
        text: `saved evidence ${digest.slice(0, 12)} (logs and changed files) from slot ${evidence.slot}: ${evidence.reason}`.slice(
          0,
          1024,
        ),
        detail: { digest, layer: evidence.layer, image: evidence.image, cause: evidence.cause },
      })
      lacking.set(digest, new Set())
      offer()
    },
    async copied(timeoutMs) {
      if (lacking.size === 0) return
      offer()
      await unlessAborted(offering!, timeLimit(timeoutMs))
    },
    async list(node, signal) {
      const all = [...(await everywhere(signal)).values()]
      return {
        evidence: all
          .filter(({ bundle }) => node === undefined || bundle.evidence.node === node)
          .sort((a, b) => b.bundle.evidence.at - a.bundle.evidence.at)
          .map(({ bundle: { digest, bytes, evidence }, holders }) => ({
            digest,
            bytes,
            ...evidence,
            holders: holders.map(init.nameOf).sort(),
          })),
      }
    },
    async get(digestPrefix, signal) {
      const all = [...(await everywhere(signal)).values()].filter(({ bundle }) =>
        bundle.digest.startsWith(digestPrefix),
      )
      const [found, ...others] = all
      if (found === undefined)
        throw new FleetError(
          'not-found',
          `no reachable member has evidence ${digestPrefix}; see "fleetctl evidence list"`,
        )
      if (others.length > 0)
        throw new FleetError('conflict', `${digestPrefix} matches ${all.length} evidence bundles; give a longer prefix`)
      const { digest } = found.bundle
      for (const holder of found.holders) {
        const bytes =
          holder === network.self
            ? await bundles.get(digest)
            : await GET.call(network, holder, digest, limit(signal)).catch(() => undefined)
        // Skip a holder whose bytes do not match the digest.
        if (bytes !== undefined && sha256(bytes) === digest) return { digest, evidence: openEvidence(bytes) }
      }
      throw new FleetError(
        'unavailable',
        `failed to fetch evidence ${digest.slice(0, 12)} from any member that has it; try again later`,
      )
    },
    async stop() {
      stopping.abort()
      clearTimeout(again)
      await offering
    },
  }
}
