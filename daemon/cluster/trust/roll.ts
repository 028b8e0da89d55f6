import type { Logger } from 'pino'
import * as z from 'zod'
import { check, decodeList, encode, LIMITS, type NodeId, toFleetError } from '../../../protocol/index.ts'
import type { Files } from '../../base/state/files.ts'
import { mapInTurns } from '../../base/turns.ts'

const FILE = 'roll'
export const BUCKETS = 256
/**
 * Validates only the format of node ids. A made-up id is harmless, because admission also requires that node's key and
 * certificate.
 */
export const rollSchema = z.array(z.string().regex(/^[1-9A-HJ-NP-Za-km-z]{52}$/)).max(LIMITS.roll)
/**
 * The base delay between saves. To keep large writes rare, 1 ms is added for each node in the list. The first change is
 * saved at once.
 */
const SAVE_PAUSE_MS = 50
const SAVE_RETRY_MS = 10_000

/**
 * The ids of all nodes that have ever been members, used to tell a returning member from a new host with an expired
 * invite. The date in a certificate cannot be trusted for this, because the invited host signs the certificate itself.
 */
export interface Roll {
  has(node: NodeId): boolean
  size(): number
  /** Adds a node that this daemon lists as a member. If the roll is full, the oldest entry is evicted. */
  add(node: NodeId): void
  /** Adds a peer's past members while there is room, without evicting existing ones. Returns the number added. */
  merge(nodes: readonly NodeId[]): number
  /** One checksum for each bucket of ids. */
  summary(): readonly number[]
  /** Returns one list of node ids for each bucket whose checksum differs from the one in `summary`. */
  differing(summary: readonly number[]): NodeId[][]
}

export async function openRoll(store: Pick<Files, 'readFile' | 'writeDurably'>, log: Logger): Promise<Roll> {
  const nodes = new Set<NodeId>()
  const sums = new Uint32Array(BUCKETS)
  const toggle = (node: NodeId): void => {
    sums[bucketOf(node)]! ^= checksumOf(node)
  }
  const insert = (node: NodeId): boolean => {
    if (nodes.has(node) || nodes.size >= LIMITS.roll) return false
    nodes.add(node)
    toggle(node)
    return true
  }
  await mapInTurns(await load(store, log), insert)
  const changed = createSaver(store, nodes, log)

  return {
    has: node => nodes.has(node),
    size: () => nodes.size,
    add(node) {
      if (nodes.has(node)) return
      if (nodes.size >= LIMITS.roll) {
        const [oldest] = nodes
        nodes.delete(oldest!)
        toggle(oldest!)
      }
      insert(node)
      changed()
    },
    merge(theirs) {
      const added = theirs.filter(insert).length
      if (added > 0) changed()
      return added
    },
    summary: () => [...sums],
    differing(summary) {
      const buckets = new Map<number, NodeId[]>()
      for (const [bucket, sum] of sums.entries()) if (sum !== summary[bucket]) buckets.set(bucket, [])
      if (buckets.size > 0) for (const node of nodes) buckets.get(bucketOf(node))?.push(node)
      return [...buckets.values()]
    },
  }
}

/** 32-bit FNV-1a. It need not resist collisions, because a malicious peer could simply withhold an id anyway. */
function checksumOf(node: NodeId): number {
  let sum = 0x811c9dc5
  for (let index = 0; index < node.length; index++) sum = Math.imul(sum ^ node.charCodeAt(index), 0x01000193)
  return sum >>> 0
}
const bucketOf = (node: NodeId): number => checksumOf(node) % BUCKETS

/**
 * Loads the list of past members. A damaged file is treated as empty, because the list can be restored from any peer.
 */
async function load(store: Pick<Files, 'readFile'>, log: Logger): Promise<readonly NodeId[]> {
  try {
    const bytes = await store.readFile(FILE)
    if (bytes === undefined) return []
    const ids = await mapInTurns(decodeList(bytes), id => check(rollSchema.element, id))
    if (ids.every(id => id.success)) return ids.map(({ data }) => data as NodeId)
  } catch (error) {
    if (toFleetError(error).code !== 'corrupt') throw error
  }
  log.warn(`state/${FILE}, the list of past members, is damaged; fetching it again from peers`)
  return []
}

/** Returns a function to call after each change to `nodes`, which schedules saving them to disk. */
function createSaver(store: Pick<Files, 'writeDurably'>, nodes: ReadonlySet<NodeId>, log: Logger): () => void {
  let isDirty = false
  let isBusy = false
  const save = async (): Promise<void> => {
    isBusy = isDirty
    if (!isDirty) return
    isDirty = false
    let pauseMs = SAVE_PAUSE_MS + nodes.size
    try {
      await store.writeDurably(FILE, encode([...nodes]))
    } catch (error) {
      log.warn({ err: error }, 'failed to save the list of past members; retrying')
      isDirty = true
      pauseMs += SAVE_RETRY_MS
    }
    setTimeout(save, pauseMs).unref()
  }
  return () => {
    isDirty = true
    if (!isBusy) void save()
  }
}
