import type { Digest, Dismissal, HealthReport, NodeId, NodeRecord, Statement, Suspicion } from '../../protocol/index.ts'
import { createMemberChanges, type MemberChanges } from './changes.ts'
import { BUCKETS, createBucketIndex, leafOf, PARTS_BYTES } from './digest-tree.ts'
import { voids, withDismissal } from './dismissals.ts'
import { createDocumentQuota } from './document-quota.ts'
import type { Key, Rank } from './frames.ts'
import type { IndexedNode, NodeIndex } from './node-index.ts'
import { strength } from './suspicion-cause.ts'

/** Table limits, which bound what a hostile member can make the others store. */
export const MAX_MEMBERS = 20_000
/**
 * The maximum number of suspicions kept per subject: enough for `2 * RINGS` possible observers on each hash ring, plus
 * slack. Over this limit, those with the smallest observer ids are kept.
 */
const MAX_SUSPICIONS = 64
/** The maximum number of nodes for which statements are held until the node's record arrives. */
const MAX_ORPHANS = 1_024

/** What a set of statements contributes to a bucket's digest: the XOR of the first two 32-bit words of their ids. */
interface Sum {
  readonly high: number
  readonly low: number
}

/** All statements about one member. Immutable: a merge creates a new entry. */
export interface MemberEntry extends Sum {
  readonly node: NodeId
  readonly record: Statement<NodeRecord>
  readonly healthReport: Statement<HealthReport> | undefined
  /**
   * Suspicions keyed by observer. Only those against the incarnation in `record` take effect. Suspicions against later
   * incarnations are stored, and those against earlier ones are dropped.
   */
  readonly suspicions: ReadonlyMap<NodeId, Statement<Suspicion>>
  /** True if at least one suspicion applies to the member's current incarnation. */
  readonly suspected: boolean
  /**
   * The dismissals (force-leaves) of this member, at most one per incarnation. Only the one for the incarnation in
   * `record` takes effect, and those for earlier incarnations are dropped.
   */
  readonly dismissals: readonly Statement<Dismissal>[]
  /** The versions of this entry's statements, which peers compare during anti-entropy. */
  readonly key: Key
}

/** Read access to the member table, which has one entry per node. */
export interface Entries {
  readonly size: number
  get(node: NodeId): MemberEntry | undefined
  at(row: number): MemberEntry | undefined
  values(): IterableIterator<MemberEntry>
}

/** The statements about members. Each merge returns true if it changed an entry. */
export interface MemberTable {
  readonly entries: Entries
  readonly changes: MemberChanges
  mergeRecord(statement: Statement<NodeRecord>): boolean
  mergeHealthReport(statement: Statement<HealthReport>): boolean
  mergeSuspicion(statement: Statement<Suspicion>, observer: NodeId): boolean
  mergeDismissal(statement: Statement<Dismissal>): boolean
  remove(node: NodeId): void
  /** Withdraws all suspicions that `observer` has raised. Returns the members that it suspected. */
  dropSuspicionsBy(observer: NodeId): NodeId[]
}

/** Signed documents, such as rollout plans, which the membership protocol replicates as opaque bytes. */
export interface DocumentTable {
  readonly documents: ReadonlyMap<Digest, Uint8Array>
  /** Adds a document. Returns false if it is already stored or the table is full. */
  addDocument(id: Digest, bytes: Uint8Array): boolean
  hasRoomFor(document: Uint8Array): boolean
  removeDocument(id: Digest): void
}

/** The read-only view for anti-entropy: digests by bucket show where two tables differ. */
export interface TableDigests {
  readonly entries: Entries
  readonly documents: ReadonlyMap<Digest, Uint8Array>
  /** Two 32-bit numbers per top-level bucket: the XOR of the ids of its statements. */
  digests(): readonly number[]
  /** The digests of a top-level bucket's sub-buckets, PARTS_BYTES in total. */
  parts(bucket: number): Buffer
  /** True if this hash bucket holds more than `count` member entries and documents in total. */
  exceeds(bucket: number, count: number): boolean
  /** Lists the members and documents in a top-level bucket or a sub-bucket of the hash tree. */
  keys(bucket: number): { members: Key[]; documents: Digest[] }
  key(node: NodeId): Key | undefined
}

/**
 * The replicated state, a join-semilattice: each node's newest record and health report, each member's newest suspicion
 * of each other member, and one `force-leave` statement per incarnation. Merging is commutative, associative and
 * idempotent, so members that have seen the same statements in any order hold the same table.
 */
export interface MembershipTable extends MemberTable, DocumentTable, TableDigests {
  stats(): { documents: number; documentBytes: number; orphans: number }
  /** Copies the entries of another table that shares the node index. */
  copy(other: MembershipTable): void
}

/**
 * Orders one node's records by epoch, then presence (`left` is final within an epoch), then seq. The id breaks ties, so
 * that all members pick the same record.
 */
export function compareRecords(a: Statement<NodeRecord>, b: Statement<NodeRecord>): number {
  return (
    a.body.epoch - b.body.epoch ||
    Number(a.body.presence === 'left') - Number(b.body.presence === 'left') ||
    a.body.seq - b.body.seq ||
    compareIds(a.id, b.id)
  )
}

export function compareHealthReports(a: Statement<HealthReport>, b: Statement<HealthReport>): number {
  return a.body.epoch - b.body.epoch || a.body.seq - b.body.seq || compareIds(a.id, b.id)
}

/**
 * Orders two suspicions that one node raised about the same member: by that member's incarnation, then by cause
 * (`silence` < `unreachable` < `refused`).
 */
export function compareSuspicions(a: Statement<Suspicion>, b: Statement<Suspicion>): number {
  return (
    a.body.epoch - b.body.epoch ||
    a.body.seq - b.body.seq ||
    strength(a.body.evidence) - strength(b.body.evidence) ||
    compareIds(a.id, b.id)
  )
}

/** True if the record is newer than the incarnation that the suspicion names. */
export function refutes(record: Statement<NodeRecord>, { body }: Statement<Suspicion>): boolean {
  const { epoch, seq, presence } = record.body
  return body.epoch < epoch || (body.epoch === epoch && (presence === 'left' || body.seq < seq))
}

/**
 * True if the suspicion names exactly this record's incarnation. A suspicion of a later incarnation takes effect only
 * when the record of that incarnation arrives.
 */
export const counts = (record: Statement<NodeRecord>, { body }: Statement<Suspicion>): boolean =>
  body.epoch === record.body.epoch && body.seq === record.body.seq && record.body.presence === 'here'

const compareIds = (a: Digest, b: Digest): number => (a < b ? -1 : a > b ? 1 : 0)

/** The statements about a node other than its record. */
type OtherStatements = Pick<MemberEntry, 'healthReport' | 'suspicions' | 'dismissals'>

const NOTHING: OtherStatements = { healthReport: undefined, suspicions: new Map(), dismissals: [] }

export function createTable(nodeIndex: NodeIndex): MembershipTable {
  const sums = createBucketSums()
  const { orphans, copy, ...members } = createMemberTable(nodeIndex, sums)
  const { entries } = members
  const documents = new Map<Digest, Uint8Array>()
  const filed = createBucketIndex<Digest>()
  const quota = createDocumentQuota()

  return {
    ...members,
    documents,
    addDocument(id, bytes) {
      if (documents.has(id) || !quota.hasRoomFor(bytes)) return false
      documents.set(id, bytes)
      quota.add(bytes)
      filed.add(leafOf(id), id)
      sums.toggle(leafOf(id).bucket, sumOf(id))
      return true
    },
    hasRoomFor: quota.hasRoomFor,
    removeDocument(id) {
      const bytes = documents.get(id)
      if (bytes === undefined) return
      documents.delete(id)
      quota.remove(bytes)
      filed.delete(leafOf(id), id)
      sums.toggle(leafOf(id).bucket, sumOf(id))
    },

    digests: sums.digests,
    parts(bucket) {
      const digests = Buffer.allocUnsafe(PARTS_BYTES).fill(0)
      const words = new DataView(digests.buffer, digests.byteOffset, PARTS_BYTES)
      const add = (part: number, sum: Sum | undefined): void => {
        if (sum === undefined) return
        words.setInt32(8 * part, words.getInt32(8 * part) ^ sum.high)
        words.setInt32(8 * part + 4, words.getInt32(8 * part + 4) ^ sum.low)
      }
      for (const { part, row } of nodeIndex.buckets.in(bucket)) add(part, entries.at(row))
      for (const id of filed.in(bucket)) add(leafOf(id).part, sumOf(id))
      return digests
    },
    exceeds(bucket, count) {
      let size = filed.in(bucket).size
      for (const { row } of nodeIndex.buckets.in(bucket)) {
        if (size > count) break
        if (entries.at(row) !== undefined) size += 1
      }
      return size > count
    },
    keys(bucket) {
      const members: Key[] = []
      for (const { row } of nodeIndex.buckets.in(bucket)) {
        const entry = entries.at(row)
        if (entry !== undefined) members.push(entry.key)
      }
      return { members, documents: [...filed.in(bucket)] }
    },
    key: node => entries.get(node)?.key,
    stats: () => ({ documents: documents.size, documentBytes: quota.bytes(), orphans: orphans() }),
    copy(other) {
      copy(other.entries)
      sums.copy(other.digests())
    },
  }
}

/** The digests of the top-level buckets, over both members and documents. */
interface BucketSums {
  /** Adds a sum to a bucket's digest, or removes it. Both are the same operation, because XOR is its own inverse. */
  toggle(bucket: number, sum: Sum): void
  digests(): readonly number[]
  copy(digests: readonly number[]): void
}

function createBucketSums(): BucketSums {
  let sums = new Array<number>(2 * BUCKETS).fill(0)
  let digests: readonly number[] | undefined
  return {
    toggle(bucket, { high, low }) {
      sums[2 * bucket]! ^= high
      sums[2 * bucket + 1]! ^= low
      digests = undefined
    },
    digests() {
      digests ??= [...sums]
      return digests
    },
    copy(other) {
      sums = [...other]
      digests = other
    },
  }
}

function createMemberTable(
  nodeIndex: NodeIndex,
  sums: BucketSums,
): MemberTable & { orphans(): number; copy(other: Entries): void } {
  /** The member entries, indexed by their row in the node index. */
  let held: (MemberEntry | undefined)[] = []
  const orphans = new Map<NodeId, OtherStatements>()
  const changes = createMemberChanges()

  const at = (node: NodeId): MemberEntry | undefined => {
    const indexed = nodeIndex.lookup(node)
    return indexed === undefined ? undefined : held[indexed.row]
  }
  const entries: Entries & { size: number } = {
    size: 0,
    get: at,
    at: row => held[row],
    *values() {
      for (const entry of held) if (entry !== undefined) yield entry
    },
  }
  const put = ({ row, bucket }: IndexedNode, entry: MemberEntry): void => {
    const before = held[row]
    if (before !== undefined) sums.toggle(bucket, before)
    sums.toggle(bucket, entry)
    while (held.length < row) held.push(undefined)
    held[row] = entry
    changes.note(entry.node)
  }
  /** Buffers a health report, suspicion or force-leave about a node whose member record has not arrived yet. */
  const orphan = (node: NodeId, change: (known: OtherStatements) => Partial<OtherStatements>): void => {
    const known = orphans.get(node) ?? NOTHING
    orphans.set(node, { ...known, ...change(known) })
    if (orphans.size > MAX_ORPHANS) orphans.delete(orphans.keys().next().value!)
  }

  return {
    entries,
    changes,

    mergeRecord(statement) {
      const { node } = statement.body
      const known = at(node)
      if (known !== undefined) {
        if (compareRecords(statement, known.record) <= 0) return false
        put(
          nodeIndex.lookup(node)!,
          nodeIndex.derived(known, statement, () => entryOf(statement, known)),
        )
        return true
      }
      if (entries.size >= MAX_MEMBERS) return false
      const orphaned = orphans.get(node)
      if (orphaned !== undefined) orphans.delete(node)
      const indexed = nodeIndex.hold(node)
      const first = (): MemberEntry => entryOf(statement, orphaned ?? NOTHING)
      put(indexed, orphaned === undefined ? nodeIndex.derived(indexed, statement, first) : first())
      entries.size += 1
      return true
    },

    mergeHealthReport(statement) {
      const { node } = statement.body
      const known = at(node)
      if (known === undefined) {
        orphan(node, ({ healthReport }) => ({
          healthReport:
            healthReport === undefined || compareHealthReports(statement, healthReport) > 0 ? statement : healthReport,
        }))
        return false
      }
      if (known.healthReport !== undefined && compareHealthReports(statement, known.healthReport) <= 0) return false
      put(
        nodeIndex.lookup(node)!,
        nodeIndex.derived(known, statement, () => entryOf(known.record, { ...known, healthReport: statement })),
      )
      return true
    },

    mergeSuspicion(statement, observer) {
      const { subject } = statement.body
      const known = at(subject)
      if (known === undefined) {
        orphan(subject, ({ suspicions }) => ({ suspicions: withSuspicion(suspicions, observer, statement) }))
        return false
      }
      if (refutes(known.record, statement)) return false
      const entry = nodeIndex.derived(known, statement, () => {
        const suspicions = withSuspicion(known.suspicions, observer, statement)
        return suspicions === known.suspicions ? known : entryOf(known.record, { ...known, suspicions })
      })
      if (entry === known) return false
      put(nodeIndex.lookup(subject)!, entry)
      return true
    },

    mergeDismissal(statement) {
      const { subject } = statement.body
      const known = at(subject)
      if (known === undefined) {
        orphan(subject, ({ dismissals }) => ({ dismissals: withDismissal(dismissals, statement) }))
        return false
      }
      if (voids(known.record, statement)) return false
      const entry = nodeIndex.derived(known, statement, () => {
        const dismissals = withDismissal(known.dismissals, statement)
        return dismissals === known.dismissals ? known : entryOf(known.record, { ...known, dismissals })
      })
      if (entry === known) return false
      put(nodeIndex.lookup(subject)!, entry)
      return true
    },

    remove(node) {
      orphans.delete(node)
      const indexed = nodeIndex.lookup(node)
      const entry = indexed === undefined ? undefined : held[indexed.row]
      if (indexed === undefined || entry === undefined) return
      sums.toggle(indexed.bucket, entry)
      held[indexed.row] = undefined
      entries.size -= 1
      nodeIndex.release(indexed)
    },

    dropSuspicionsBy(observer) {
      for (const [node, known] of orphans)
        if (known.suspicions.has(observer))
          orphans.set(node, { ...known, suspicions: without(known.suspicions, observer) })
      const subjects: NodeId[] = []
      for (const known of entries.values()) {
        if (!known.suspicions.has(observer)) continue
        put(
          nodeIndex.lookup(known.node)!,
          entryOf(known.record, { ...known, suspicions: without(known.suspicions, observer) }),
        )
        subjects.push(known.node)
      }
      return subjects
    },

    orphans: () => orphans.size,
    copy(other) {
      held = nodeIndex.nodes.map((_, row) => other.at(row))
      entries.size = other.size
    },
  }
}

/** Adds a suspicion. Returns the same map if nothing changes. */
function withSuspicion(
  suspicions: ReadonlyMap<NodeId, Statement<Suspicion>>,
  observer: NodeId,
  statement: Statement<Suspicion>,
): ReadonlyMap<NodeId, Statement<Suspicion>> {
  const known = suspicions.get(observer)
  if (known !== undefined && compareSuspicions(statement, known) <= 0) return suspicions
  const more = new Map(suspicions).set(observer, statement)
  if (more.size <= MAX_SUSPICIONS) return more
  const last = [...more.keys()].sort().at(-1)!
  if (last === observer) return suspicions
  more.delete(last)
  return more
}

const without = (suspicions: MemberEntry['suspicions'], observer: NodeId): MemberEntry['suspicions'] =>
  new Map([...suspicions].filter(([by]) => by !== observer))

/** Builds a member's entry, dropping the suspicions and force-leaves that its newer record supersedes. */
function entryOf(record: Statement<NodeRecord>, { healthReport, ...held }: OtherStatements): MemberEntry {
  let { suspicions, dismissals } = held
  if (suspicions.size > 0) suspicions = new Map([...suspicions].filter(([, suspicion]) => !refutes(record, suspicion)))
  if (dismissals.length > 0) dismissals = dismissals.filter(dismissal => !voids(record, dismissal))
  let high = 0
  let low = 0
  for (const each of [record, healthReport, ...suspicions.values(), ...dismissals]) {
    if (each === undefined) continue
    high ^= word(each.id, 0)
    low ^= word(each.id, 1)
  }
  return {
    node: record.body.node,
    record,
    healthReport,
    suspicions: suspicions.size === 0 ? NOTHING.suspicions : suspicions,
    suspected: [...suspicions.values()].some(suspicion => counts(record, suspicion)),
    dismissals: dismissals.length === 0 ? NOTHING.dismissals : dismissals,
    key: keyOf(record, healthReport, [...suspicions.values(), ...dismissals]),
    high,
    low,
  }
}
const sumOf = (id: Digest): Sum => ({ high: word(id, 0), low: word(id, 1) })

const keyOf = (
  record: MemberEntry['record'],
  healthReport: MemberEntry['healthReport'],
  claims: readonly Statement<unknown>[],
): Key => ({
  node: record.body.node,
  record: rankOf(record),
  healthReport: healthReport === undefined ? null : rankOf(healthReport),
  claims: claims.length === 0 ? NO_IDS : claims.map(({ id }) => word(id, 0) >>> 0),
})
const NO_IDS: readonly number[] = []
const rankOf = (statement: Statement<NodeRecord | HealthReport>): Rank => [
  statement.body.epoch,
  'presence' in statement.body && statement.body.presence === 'left' ? 1 : 0,
  statement.body.seq,
  word(statement.id, 0) >>> 0,
]

/** The nth 32-bit word of a SHA-256, as a signed integer. */
const word = (id: Digest, index: number): number => Number.parseInt(id.slice(8 * index, 8 * index + 8), 16) | 0
