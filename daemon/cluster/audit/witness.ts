import type { Logger } from 'pino'
import {
  AUDIT_HEAD,
  type AuditKind,
  type Millis,
  type NodeId,
  openAuditHead,
  type Random,
} from '../../../protocol/index.ts'
import { type HeadList, type StoredHead, takeHead } from '../../../rollout/index.ts'
import { encodeEvents } from '../../network/gossip/events-topic.ts'
import type { Network } from '../../network/index.ts'
import { verdictOf } from '../incoming.ts'
import type { HeadCarrier } from '../members/report-deltas.ts'
import type { Trust } from '../trust/index.ts'
import type { Audit } from './audit.ts'
import { type HeadStoreInit, type OpenedHead, openHeadStore, storedHeadOf } from './head-store.ts'
import { AUDIT_HEADS } from './wire.ts'

/**
 * The timing for gossiping the head (the signed latest hash) of this node's audit log.
 * - `every`: the minimum interval.
 * - `after`: the delay after a new entry, so that one head covers a whole rollout step.
 * - `each`: the maximum jitter per known node, which avoids a burst when all nodes log a new policy at once.
 */
const PUBLISH_MS = { every: 30_000, after: 2_000, each: 50 }
/** The minimum interval at which this node republishes its audit log head for new neighbours. */
const REPUBLISH_MS = 60_000
/**
 * The kinds of audit entry that every host logs during a rollout. To limit gossip, the log's new head is then attached
 * to the host's next health report. It is sent separately only if no report goes out in time: ROUTINE_MS.each for every
 * known node.
 */
const ROUTINE_KINDS: ReadonlySet<string> = new Set<AuditKind>([
  ...(['plan-accepted', 'rollout-phase', 'image-added', 'image-removed', 'evidence'] as const),
  ...(['staged', 'permit-taken', 'activated', 'healthy', 'permit-returned'] as const),
])
const ROUTINE_MS = { each: 10_000, most: 3_600_000 }
/**
 * The maximum number of nodes whose signed audit log heads are stored. A fleet that replaces hosts daily eventually
 * reaches this limit.
 */
const MAX_NODES = 8_192

/** Publishes the head of this node's audit log, and stores the heads of other nodes' logs. */
export interface Witness extends HeadCarrier {
  /** Call when this node's log has new entries of these kinds. */
  grown(kinds: readonly string[]): void
  linkUp(): void
  /** The stored heads of `node`'s audit log. `node` may be this node. */
  heads(node: NodeId): HeadList
  stop(): Promise<void>
}

export interface WitnessInit {
  readonly network: Network
  readonly trust: Pick<Trust, 'authority' | 'demand' | 'sign'>
  readonly db: HeadStoreInit['db']
  readonly audit: Pick<Audit, 'note' | 'tail'>
  readonly epoch: number
  readonly knows: (node: NodeId) => boolean
  /** Whether the node is in the member list now. Unlike `knows`, this is false once the node is removed. */
  readonly isListed: (node: NodeId) => boolean
  /**
   * Whether all members support delta-encoded health reports, which can also carry the audit log's signed head.
   */
  readonly takesDeltas: () => boolean
  readonly now: () => Millis
  readonly random: Random
  readonly log: Logger
}

export async function createWitness(init: WitnessInit): Promise<Witness> {
  const { network, trust, db, now, random, log } = init
  const verify = (bytes: Uint8Array): OpenedHead => openAuditHead(trust.demand(), bytes, now())
  const known = await openHeadStore({ db, verify, log })
  let publishTimer: NodeJS.Timeout | undefined
  let publishedAt = Number.NEGATIVE_INFINITY
  let publishedSeq = 0
  let growing = false
  let publishAt = 0
  /**
   * Whether a new neighbour still needs this node's audit log head as a separate message. Attaching the head to a
   * delta-encoded health report is not enough, because a new neighbour may be unable to decode that.
   */
  let isAwaited = true

  /**
   * Whether there is room for one more node's audit log heads. If the store is full, makes room by evicting the former
   * member that was heard from least recently.
   */
  const hasRoom = (): boolean => {
    if (known.size < MAX_NODES) return true
    const heardAt = (node: NodeId): number => known.unverified(node).heads.at(-1)?.at ?? 0
    const gone = known.nodes().filter(node => node !== network.self && !init.isListed(node))
    if (gone.length === 0) return false
    known.delete(gone.reduce((a, b) => (heardAt(b) < heardAt(a) ? b : a)))
    return true
  }

  const take = (node: NodeId, head: StoredHead): ReturnType<typeof takeHead>['taken'] => {
    const likely = takeHead(known.unverified(node), head)
    // If the new log head seems to repeat or contradict a stored one, verify the stored ones and compare again.
    // The database may hold forged heads.
    const { list, taken } = likely.taken === 'news' ? likely : takeHead(known.verified(node), head)
    if (taken === 'known') return taken
    known.set(node, list)
    if (taken === 'conflict') {
      const text = `node ${node} signed audit log entry ${head.seq}, which conflicts with what it signed earlier: its log was rewritten, or its disk was restored from an old copy`
      log.error({ node, entry: head.seq }, text)
      init.audit.note({ kind: 'log-conflict', subject: node, text, detail: { entry: `${head.seq}` }, outsider: true })
    }
    return taken
  }

  const sign = (): Uint8Array => {
    const tail = init.audit.tail()
    const statement = trust.sign(AUDIT_HEAD, { node: network.self, epoch: init.epoch, ...tail })
    publishedSeq = tail.seq
    take(network.self, storedHeadOf(statement))
    return statement.bytes
  }
  const cancel = (): void => {
    clearTimeout(publishTimer)
    publishTimer = undefined
    growing = false
  }
  const publish = (): void => {
    cancel()
    isAwaited = false
    if (init.audit.tail().seq === 0 || trust.authority() === undefined) return
    publishedAt = now()
    network.publish('events', encodeEvents('audit', sign()))
  }
  /**
   * Schedules gossip of the audit log's signed head after `wait`. If that is already scheduled, the earlier time
   * wins, so that a distant repeat of an old head never delays a new one.
   */
  const publishAfter = (wait: number): void => {
    const at = now() + wait
    if (publishTimer !== undefined && at >= publishAt) return
    clearTimeout(publishTimer)
    publishAt = at
    publishTimer = setTimeout(publish, wait)
  }

  AUDIT_HEADS.serve(network, node => {
    const { heads, conflicts } = known.verified(node)
    return [...heads, ...conflicts].map(({ bytes }) => bytes)
  })

  return {
    grown(kinds) {
      // A head of the audit log is already due to be gossiped soon, and will cover the new entries too.
      if (growing) return
      const soon = Math.max(PUBLISH_MS.after, publishedAt + PUBLISH_MS.every - now())
      growing = !kinds.every(kind => ROUTINE_KINDS.has(kind)) || !init.takesDeltas()
      const late = growing ? 0 : Math.min(ROUTINE_MS.most, ROUTINE_MS.each * known.size)
      publishAfter(Math.max(soon, late) + random.int(1 + PUBLISH_MS.each * known.size))
    },
    takeOwn() {
      if (init.audit.tail().seq === publishedSeq) return undefined
      if (!isAwaited) cancel()
      return sign()
    },
    linkUp() {
      if (publishedSeq === 0) return
      isAwaited = true
      publishAfter(Math.max(PUBLISH_MS.after, publishedAt + REPUBLISH_MS - now()))
    },
    gossip(statement) {
      try {
        const head = verify(statement)
        const { node } = head.body
        if (node === network.self || !init.knows(node) || (!known.has(node) && !hasRoom())) return 'ignore'
        return take(node, storedHeadOf(head)) === 'known' ? 'ignore' : 'accept'
      } catch (error) {
        return verdictOf(error)
      }
    },
    heads: known.verified,
    async stop() {
      cancel()
      await known.close()
    },
  }
}
