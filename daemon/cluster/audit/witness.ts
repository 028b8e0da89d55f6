import type { Logger } from 'pino'
import * as z from 'zod'
import {
  AUDIT_HEAD,
  encode,
  fields,
  LIMITS,
  type Millis,
  type NodeId,
  openAuditHead,
  type Random,
  toFleetError,
} from '../../../protocol/index.ts'
import { type HeadList, NO_HEADS, type StoredHead, takeHead } from '../../../rollout/index.ts'
import { createSerialQueue } from '../../base/serial-queue.ts'
import type { Database } from '../../base/state/index.ts'
import { encodeEvents } from '../../network/events-topic.ts'
import type { GossipVerdict, Network } from '../../network/index.ts'
import { messageParser, verdictOf } from '../incoming.ts'
import type { Trust } from '../trust/index.ts'
import type { Audit } from './audit.ts'
import { decodeNode, encodeHeads, SERVICE } from './wire.ts'

/**
 * When to publish this node's head, which reaches every member: at most once per `every`, and `after` a new entry, so
 * that one rollout step is covered by one head. All nodes log a new policy at the same moment, so each adds a random
 * delay of up to `each` per known log.
 */
const PUBLISH_MS = { every: 30_000, after: 2_000, each: 50 }
/** Minimum interval for republishing the head for new neighbours. */
const REPUBLISH_MS = 60_000
/** Received heads are stored in batches after this delay. */
const WRITE_DELAY_MS = 5_000
/** Limit on nodes whose heads are kept. A fleet that replaces hosts daily reaches it eventually. */
const MAX_NODES = 8_192
const PREFIX = 'audit-heads/'

/** Publishes the signed head of this node's audit log, and stores the heads that other nodes publish. */
export interface Witness {
  /** Call when this node's log has new entries. */
  grown(): void
  linkUp(): void
  gossip(statement: Uint8Array): GossipVerdict
  /** The stored heads of a node's log, which may be this node's own. */
  heads(node: NodeId): HeadList
  stop(): Promise<void>
}

export interface WitnessInit {
  readonly network: Network
  readonly trust: Pick<Trust, 'authority' | 'demand' | 'sign'>
  readonly db: Pick<Database, 'put' | 'list' | 'del'>
  readonly audit: Pick<Audit, 'note' | 'tail'>
  readonly epoch: number
  readonly knows: (node: NodeId) => boolean
  /** True if the node is in the member list. `knows` can stay true forever after it is unlisted. */
  readonly isListed: (node: NodeId) => boolean
  readonly now: () => Millis
  readonly random: Random
  readonly log: Logger
}

const storedSchema = z.tuple([
  z.array(fields.bytes(LIMITS.auditHead)).max(LIMITS.auditHeads),
  z.array(fields.bytes(LIMITS.auditHead)).max(LIMITS.auditHeads),
])

export async function createWitness(init: WitnessInit): Promise<Witness> {
  const { network, trust, db, now, random, log } = init
  const known = new Map<NodeId, HeadList>()
  const dirty = new Set<NodeId>()
  let publishTimer: NodeJS.Timeout | undefined
  let publishedAt = Number.NEGATIVE_INFINITY
  let publishedSeq = 0
  let growing = false
  let publishAt = 0
  let writingSoon: NodeJS.Timeout | undefined
  const inTurn = createSerialQueue()

  const opened = (bytes: Uint8Array): StoredHead & { node: NodeId } => {
    const { body, clock, bytes: envelope } = openAuditHead(trust.demand(), bytes, now())
    return { node: body.node, seq: body.seq, hash: body.hash, epoch: body.epoch, at: clock, bytes: envelope }
  }

  const write = (): Promise<void> => {
    writingSoon = undefined
    const nodes = [...dirty]
    dirty.clear()
    return inTurn(async () => {
      for (const node of nodes) {
        const list = known.get(node)
        if (list === undefined) continue
        const { heads, conflicts } = list
        await db
          .put(PREFIX + node, encode([heads.map(({ bytes }) => bytes), conflicts.map(({ bytes }) => bytes)]))
          .catch(error => log.error({ err: error, node }, 'failed to store audit log heads'))
      }
    })
  }

  /** Makes room if needed, by evicting the former member with the oldest head. */
  const hasRoom = (): boolean => {
    if (known.size < MAX_NODES) return true
    const heardAt = (node: NodeId): number => known.get(node)!.heads.at(-1)?.at ?? 0
    const gone = [...known.keys()].filter(node => node !== network.self && !init.isListed(node))
    if (gone.length === 0) return false
    const oldest = gone.reduce((a, b) => (heardAt(b) < heardAt(a) ? b : a))
    known.delete(oldest)
    void inTurn(() =>
      db
        .del(PREFIX + oldest)
        .catch(error => log.error({ err: error, node: oldest }, 'failed to delete audit log heads')),
    )
    return true
  }

  const take = (node: NodeId, head: StoredHead): ReturnType<typeof takeHead>['taken'] => {
    const { list, taken } = takeHead(known.get(node) ?? NO_HEADS, head)
    if (taken === 'known') return taken
    known.set(node, list)
    dirty.add(node)
    writingSoon ??= setTimeout(write, WRITE_DELAY_MS)
    if (taken === 'conflict') {
      const text = `node ${node} signed audit log entry ${head.seq}, which conflicts with what it signed earlier: its log was rewritten, or its disk was restored from an old copy`
      log.error({ node, entry: head.seq }, text)
      init.audit.note({ kind: 'log-conflict', subject: node, text, detail: { entry: `${head.seq}` }, outsider: true })
    }
    return taken
  }

  // Verify stored heads again, since the database could have been tampered with.
  if (trust.authority() !== undefined)
    for (const [name, bytes] of await db.list(PREFIX)) {
      try {
        const [heads, conflicts] = messageParser('list of audit log heads')(storedSchema, bytes)
        known.set(name as NodeId, { heads: heads.map(opened), conflicts: conflicts.map(opened) })
      } catch (error) {
        log.warn({ node: name, reason: toFleetError(error).message }, 'failed to load stored audit log heads')
      }
    }

  const publish = (): void => {
    publishTimer = undefined
    growing = false
    const tail = init.audit.tail()
    if (tail.seq === 0 || trust.authority() === undefined) return
    const statement = trust.sign(AUDIT_HEAD, { node: network.self, epoch: init.epoch, ...tail })
    publishedAt = now()
    publishedSeq = tail.seq
    take(network.self, { ...tail, epoch: init.epoch, at: statement.clock, bytes: statement.bytes })
    network.publish('events', encodeEvents('audit', statement.bytes))
  }
  /** The earliest requested time wins, so that new entries do not wait behind a republication for neighbours. */
  const publishAfter = (wait: number): void => {
    const at = now() + wait
    if (publishTimer !== undefined && at >= publishAt) return
    clearTimeout(publishTimer)
    publishAt = at
    publishTimer = setTimeout(publish, wait)
  }

  network.serve(SERVICE.heads, (_from, body) => {
    const { heads, conflicts } = known.get(decodeNode(body)) ?? NO_HEADS
    return encodeHeads([...heads, ...conflicts].map(({ bytes }) => bytes))
  })

  return {
    grown() {
      // The pending publication will cover these entries too.
      if (growing) return
      growing = true
      publishAfter(
        Math.max(PUBLISH_MS.after, publishedAt + PUBLISH_MS.every - now()) +
          random.int(1 + PUBLISH_MS.each * known.size),
      )
    },
    linkUp() {
      if (publishedSeq > 0) publishAfter(Math.max(PUBLISH_MS.after, publishedAt + REPUBLISH_MS - now()))
    },
    gossip(statement) {
      try {
        const head = opened(statement)
        if (head.node === network.self) return 'ignore'
        if (!init.knows(head.node) || (!known.has(head.node) && !hasRoom())) return 'ignore'
        return take(head.node, head) === 'known' ? 'ignore' : 'accept'
      } catch (error) {
        return verdictOf(error)
      }
    },
    heads: node => known.get(node) ?? NO_HEADS,
    async stop() {
      clearTimeout(publishTimer)
      clearTimeout(writingSoon)
      await write()
    },
  }
}
