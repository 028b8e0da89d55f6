import { type Digest, type Millis, millis, type NodeId } from '../../protocol/index.ts'
import { BUCKETS, numberOf } from '../state/digest-tree.ts'
import { MAX_DOCUMENTS } from '../state/document-quota.ts'
import { type Frame, type Item, type Key, MAX_KEYS, MAX_WANTED, type Rank } from '../state/frames.ts'
import { MAX_MEMBERS, type MemberEntry, type TableDigests } from '../state/table.ts'

/**
 * The size limit of an `items` frame. A frame exceeds it only if a single document, or a single member's statements,
 * would not fit. The limit is far below LIMITS.linkFrame, because verifying this much already blocks the event loop
 * for about 20 ms.
 */
const FRAME_BYTES = 64 * 1024
/**
 * The size limit of the reply to one request for missing items (a `want` frame), chosen to fit a link's send queue. If
 * a reply is cut short, the peer requests the rest again.
 */
const ANSWER_BYTES = 2 * 1024 * 1024
/** The number of keys per `keys` or `offer` frame. A `keys` frame may exceed it, because buckets are not split. */
const KEYS_PER_FRAME = 256
/**
 * The largest bucket, in entries, whose keys are listed directly. Larger buckets are first compared by sub-bucket
 * digests. That does not pay off for small ones, because the digests take as many bytes as seven keys and need an extra
 * frame.
 */
const MAX_LISTED = 32
/**
 * The maximum number of ids queued for fetching from one neighbour, which is enough for every member and document.
 * Without a limit, a hostile peer could offer ids endlessly.
 */
const MAX_QUEUED = MAX_MEMBERS + 2 * MAX_DOCUMENTS
/** How long a neighbour has to answer a request for statements (a `want` frame) before another neighbour is asked. */
const WANT_TIMEOUT_MS = 5_000

// Anti-entropy (Demers et al., PODC 1987). Two peers (1) compare digests by bucket, and by sub-bucket for large
// buckets, (2) list the keys in the buckets that differ, (3) exchange `want` and `offer` frames, and (4) send the
// wanted items. The cost is proportional to the difference between their tables. Items are sent only on request, so a
// statement that many neighbours offer is fetched and verified once.

type Keys = Extract<Frame, { type: 'keys' }>
type Parts = Extract<Frame, { type: 'parts' }>
type Offer = Extract<Frame, { type: 'offer' }>
interface Names {
  readonly members: readonly NodeId[]
  readonly documents: readonly Digest[]
}

/**
 * Compares a neighbour's bucket digests with this node's. For each bucket that differs, replies with its keys or, if it
 * is large, with the digests of its sub-buckets (parts).
 */
export function answerDigests(table: TableDigests, theirs: readonly number[]): (Keys | Parts)[] {
  const ours = table.digests()
  const listed: number[] = []
  const buckets: [number, Uint8Array][] = []
  for (let bucket = 0; bucket < BUCKETS; bucket++) {
    const high = theirs[2 * bucket]
    const low = theirs[2 * bucket + 1]
    if (ours[2 * bucket] === high && ours[2 * bucket + 1] === low) continue
    // If the neighbour's bucket is empty, it lacks every entry, so comparing sub-buckets first would save nothing.
    const isEmpty = high === 0 && low === 0
    if (!isEmpty && table.exceeds(bucket, MAX_LISTED)) buckets.push([bucket, table.parts(bucket)])
    else listed.push(bucket)
  }
  const keys = keysIn(table, listed)
  return buckets.length === 0 ? keys : [{ type: 'parts', buckets }, ...keys]
}

/**
 * Compares a neighbour's sub-bucket hashes with this node's. Returns frames that list the versions of this node's
 * entries in the sub-buckets that differ.
 */
export function answerParts(table: TableDigests, { buckets }: Parts): Keys[] {
  const differing = new Set<number>()
  for (const [bucket, theirs] of new Map(buckets)) {
    const ours = table.parts(bucket)
    for (let at = 0; at < ours.length; at++)
      if (ours[at] !== theirs[at]) differing.add(numberOf({ bucket, part: at >> 3 }))
  }
  return keysIn(table, differing)
}

function keysIn(table: TableDigests, buckets: Iterable<number>): Keys[] {
  const frames: Keys[] = []
  let frame = { buckets: [] as number[], members: [] as Key[], documents: [] as Digest[] }
  const finish = (): void => {
    if (frame.buckets.length > 0) frames.push({ type: 'keys', ...frame })
    frame = { buckets: [], members: [], documents: [] }
  }
  for (const bucket of buckets) {
    const keys = table.keys(bucket)
    frame.buckets.push(bucket)
    frame.members.push(...keys.members.slice(0, MAX_KEYS - KEYS_PER_FRAME))
    frame.documents.push(...keys.documents.slice(0, MAX_KEYS - KEYS_PER_FRAME))
    if (frame.buckets.length === BUCKETS || Math.max(frame.members.length, frame.documents.length) >= KEYS_PER_FRAME)
      finish()
  }
  finish()
  return frames
}

/**
 * Builds `offer` frames that list the members and documents that the peer lacks or has older versions of. Only the hash
 * buckets in `theirs` are compared.
 */
export function offersFor(table: TableDigests, theirs: Keys): Offer[] {
  const known = new Map(theirs.members.map(key => [key.node, key]))
  const documentsKnown = new Set(theirs.documents)
  const members: Key[] = []
  const documents: Digest[] = []
  for (const bucket of theirs.buckets) {
    const keys = table.keys(bucket)
    members.push(...keys.members.filter(key => lacks(known.get(key.node), key)))
    documents.push(...keys.documents.filter(id => !documentsKnown.has(id)))
  }
  const offers: Offer[] = []
  for (let at = 0; at < Math.min(MAX_KEYS, Math.max(members.length, documents.length)); at += KEYS_PER_FRAME) {
    const end = at + KEYS_PER_FRAME
    offers.push({ type: 'offer', members: members.slice(at, end), documents: documents.slice(at, end) })
  }
  return offers
}

/** Returns the ids of the members and documents for which the peer has data that this node lacks. */
export function lackedBy(table: TableDigests, theirs: Pick<Keys, 'members' | 'documents'>): Names {
  return {
    members: theirs.members.filter(key => lacks(table.key(key.node), key)).map(key => key.node),
    documents: theirs.documents.filter(id => !table.documents.has(id)),
  }
}

const compareRanks = (a: Rank, b: Rank): number => a[0] - b[0] || a[1] - b[1] || a[2] - b[2] || a[3] - b[3]
const newer = (a: Rank | null, b: Rank | null): boolean => a !== null && (b === null || compareRanks(a, b) > 0)

/** Whether a peer's summary of a member (`key`) has a statement that is missing from our summary (`known`). */
function lacks(known: Key | undefined, key: Key): boolean {
  if (known === undefined || newer(key.record, known.record) || newer(key.healthReport, known.healthReport)) return true
  return compareRanks(known.record, key.record) === 0 && key.claims.some(claim => !known.claims.includes(claim))
}

/**
 * Packs the requested statements into frames of bounded size. The final frame is marked `last` only if everything fit.
 */
export function itemFrames(table: TableDigests, { members, documents }: Names): Frame[] {
  const frames: { type: 'items'; items: Item[]; last: boolean }[] = [{ type: 'items', items: [], last: false }]
  let size = 0
  let total = 0
  /**
   * Adds all the items to the same frame. If a member's statements were split across frames, the peer would derive the
   * member's status from an incomplete set.
   */
  const add = (items: readonly Item[]): void => {
    const bytes = items.reduce((sum, item) => sum + item[1].byteLength, 0)
    total += bytes
    if (total > ANSWER_BYTES) return
    if (size > 0 && size + bytes > FRAME_BYTES) {
      frames.push({ type: 'items', items: [], last: false })
      size = 0
    }
    frames.at(-1)!.items.push(...items)
    size += bytes
  }
  // Documents go first: they include revocations, which decide whose records are valid.
  for (const id of new Set(documents)) {
    const bytes = table.documents.get(id)
    if (bytes !== undefined) add([['document', bytes]])
  }
  for (const node of new Set(members)) {
    const entry = table.entries.get(node)
    if (entry !== undefined) add(itemsOf(entry))
  }
  frames.at(-1)!.last = total <= ANSWER_BYTES
  return frames
}

/** Lists a member's statements. The record goes first, because the other statements refer to it. */
function itemsOf(entry: MemberEntry): Item[] {
  const items: Item[] = [['record', entry.record.bytes]]
  if (entry.healthReport !== undefined) items.push(['vitals', entry.healthReport.bytes])
  return [...items, ...claimItems(entry)]
}

/** Returns what other nodes have stated about a member: suspicions, and `force-leave` statements (dismissals). */
export const claimItems = (entry: MemberEntry): Item[] => [
  ...[...entry.suspicions.values()].map(suspicion => ['suspicion', suspicion.bytes] as const),
  ...entry.dismissals.map(dismissal => ['dismissal', dismissal.bytes] as const),
]

/**
 * Requests each missing member or document from one neighbour at a time. Each neighbour has at most one request (a
 * `want` frame of limited size) in flight.
 */
export interface Puller {
  /**
   * Queues the ids that have not been requested yet. Returns the request frame to send, unless a request to this peer
   * is already in flight.
   */
  ask(now: Millis, peer: NodeId, names: Names): Frame | undefined
  /** Records that the peer has fully answered this node's `want`. Returns the next request to send, if any. */
  answered(now: Millis, peer: NodeId): Frame | undefined
  /** Forgets a disconnected peer, so that items pending from it can be requested from other peers. */
  drop(peer: NodeId): void
  /** Expires overdue requests. True if any request was abandoned since the last call. */
  missed(now: Millis): boolean
  /** The number of members and documents still to be fetched. */
  backlog(): number
  /** Whether all that was requested has arrived. */
  isDone(): boolean
  nextAt(): number
}

export function createPuller(): Puller {
  const pulls = new Map<NodeId, { queue: (NodeId | Digest)[]; until: Millis; asked: (NodeId | Digest)[] }>()
  /** The member and document ids that are requested from, or queued for, any peer. */
  const asked = new Set<NodeId | Digest>()
  let missing = false

  const next = (now: Millis, peer: NodeId): Frame | undefined => {
    const pull = pulls.get(peer)
    if (pull === undefined) return undefined
    for (const name of pull.asked) asked.delete(name)
    pull.asked = pull.queue.splice(0, MAX_WANTED)
    pull.until = millis(now + WANT_TIMEOUT_MS)
    if (pull.asked.length === 0) {
      pulls.delete(peer)
      return undefined
    }
    return {
      type: 'want',
      members: pull.asked.filter((name): name is NodeId => !isDigest(name)),
      documents: pull.asked.filter(isDigest),
    }
  }
  const drop = (peer: NodeId): void => {
    const pull = pulls.get(peer)
    if (pull === undefined) return
    pulls.delete(peer)
    missing = true
    for (const name of [...pull.asked, ...pull.queue]) asked.delete(name)
  }
  const expire = (now: Millis): void => {
    for (const [peer, pull] of pulls) if (now >= pull.until) drop(peer)
  }

  return {
    ask(now, peer, { members, documents }) {
      expire(now)
      const pull = pulls.get(peer)
      const room = MAX_QUEUED - (pull?.queue.length ?? 0)
      const names = [...documents, ...members].filter(name => !asked.has(name)).slice(0, room)
      if (names.length === 0) return undefined
      for (const name of names) asked.add(name)
      if (pull !== undefined) {
        pull.queue.push(...names)
        return undefined
      }
      pulls.set(peer, { queue: names, until: now, asked: [] })
      return next(now, peer)
    },
    answered: next,
    drop,
    missed(now) {
      expire(now)
      const before = missing
      missing = false
      return before
    },
    backlog: () => asked.size,
    isDone: () => asked.size === 0 && !missing,
    nextAt() {
      let at = Number.POSITIVE_INFINITY
      for (const { until } of pulls.values()) at = Math.min(at, until)
      return at
    },
  }
}

const isDigest = (name: NodeId | Digest): name is Digest => name.length === 64
