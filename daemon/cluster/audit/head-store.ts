import type { Logger } from 'pino'
import * as z from 'zod'
import {
  AUDIT_HEAD,
  type AuditHead,
  encode,
  fields,
  LIMITS,
  type NodeId,
  readUnverified,
  type Statement,
  toFleetError,
} from '../../../protocol/index.ts'
import { type HeadList, NO_HEADS, type StoredHead } from '../../../rollout/index.ts'
import { createSerialQueue } from '../../base/serial-queue.ts'
import type { Database } from '../../base/state/index.ts'
import { message } from '../../network/rpc/define.ts'

/** How long received audit log heads are buffered, so that they are stored in one write. */
const WRITE_DELAY_MS = 5_000
/** With this many pending changes, they are written at once. A larger batch would block the event loop. */
const MAX_PENDING = 256
const PREFIX = 'audit-heads/'

const envelopes = z.array(fields.bytes(LIMITS.auditHead)).max(LIMITS.auditHeads)
const storedHeads = message(z.tuple([envelopes, envelopes]))

export type OpenedHead = Pick<Statement<AuditHead>, 'body' | 'clock' | 'bytes'>

export const storedHeadOf = ({ body: { seq, hash, epoch }, clock, bytes }: OpenedHead): StoredHead => ({
  seq,
  hash,
  epoch,
  bytes,
  at: clock,
})

/**
 * Stores the signed heads of each node's audit log. Signatures read from the database are verified again, in case of
 * tampering. Verification is lazy, because a large fleet has tens of thousands of heads.
 */
export interface HeadStore {
  nodes(): NodeId[]
  readonly size: number
  has(node: NodeId): boolean
  /** Returns the stored heads of a node's audit log without checking their signatures, so some may be forged. */
  unverified(node: NodeId): HeadList
  verified(node: NodeId): HeadList
  /** Replaces a node's audit log heads. `list` must be derived from the result of `unverified` or `verified`. */
  set(node: NodeId, list: HeadList): void
  delete(node: NodeId): void
  /** Flushes pending writes. */
  close(): Promise<void>
}

export interface HeadStoreInit {
  readonly db: Pick<Database, 'putAll' | 'list' | 'del'>
  /** Decodes an audit log's signed head, and throws if that is invalid. */
  readonly verify: (bytes: Uint8Array) => OpenedHead
  readonly log: Logger
}

export async function openHeadStore({ db, verify, log }: HeadStoreInit): Promise<HeadStore> {
  const lists = new Map<NodeId, HeadList | Uint8Array>((await db.list(PREFIX)) as [NodeId, Uint8Array][])
  const unchecked = new Set(lists.keys())
  const dirty = new Set<NodeId>()
  const inTurn = createSerialQueue()
  let timer: NodeJS.Timeout | undefined

  function unverified(node: NodeId): HeadList {
    const list = lists.get(node) ?? NO_HEADS
    if (!(list instanceof Uint8Array)) return list
    const read = (bytes: Uint8Array): StoredHead => storedHeadOf(readUnverified(AUDIT_HEAD, bytes))
    let parsed = NO_HEADS
    try {
      const [heads, conflicts] = storedHeads.decode(list, 'list of audit log heads')
      parsed = { heads: heads.map(read), conflicts: conflicts.map(read) }
    } catch (error) {
      warn(node, error)
    }
    lists.set(node, parsed)
    return parsed
  }

  function warn(node: NodeId, error: unknown): void {
    log.warn({ node, reason: toFleetError(error).message }, "failed to load the stored heads of a node's audit log")
  }

  function isValid(node: NodeId, { bytes }: StoredHead): boolean {
    try {
      return verify(bytes).body.node === node
    } catch (error) {
      warn(node, error)
      return false
    }
  }

  function write(): Promise<void> {
    clearTimeout(timer)
    timer = undefined
    const entries = [...dirty].map((node): [string, Uint8Array] => {
      const { heads, conflicts } = unverified(node)
      return [PREFIX + node, encode([heads, conflicts].map(list => list.map(({ bytes }) => bytes)))]
    })
    dirty.clear()
    return inTurn(async () => {
      if (entries.length > 0)
        await db
          .putAll(entries)
          .catch(error => log.error({ err: error }, "failed to store the signed heads of members' audit logs"))
    })
  }

  return {
    nodes: () => [...lists.keys()],
    get size() {
      return lists.size
    },
    has: node => lists.has(node),
    unverified,
    verified(node) {
      const list = unverified(node)
      if (!unchecked.delete(node)) return list
      const valid = (heads: readonly StoredHead[]): StoredHead[] => heads.filter(head => isValid(node, head))
      lists.set(node, { heads: valid(list.heads), conflicts: valid(list.conflicts) })
      return unverified(node)
    },
    set(node, list) {
      lists.set(node, list)
      dirty.add(node)
      if (dirty.size >= MAX_PENDING) void write()
      else timer ??= setTimeout(write, WRITE_DELAY_MS)
    },
    delete(node) {
      for (const each of [lists, unchecked, dirty]) each.delete(node)
      void inTurn(() =>
        db
          .del(PREFIX + node)
          .catch(error =>
            log.error({ err: error, node }, "failed to delete the stored heads of a former member's audit log"),
          ),
      )
    },
    close: write,
  }
}
