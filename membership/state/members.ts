import {
  type Address,
  type Coordinate,
  type Digest,
  type Health,
  type HealthReport,
  type HostTrouble,
  type Inventory,
  type LayerStatus,
  type Millis,
  millis,
  type NeedsUpgrade,
  type NodeClass,
  type NodeId,
  type PrivateNetworkRecord,
  type PromiseReport,
  type Service,
  type ServiceReport,
  unpackCoordinate,
} from '../../protocol/index.ts'
import { isMetered } from '../metered.ts'
import type { IndexedNode, NodeIndex } from './node-index.ts'
import { grownTo } from './node-index.ts'
import type { MemberEntry, MemberTable } from './table.ts'

/** A member's status. Only intermittent members can be `away` or `overdue`, and they are never `failed`. */
export type Status = 'alive' | 'suspect' | 'failed' | 'left' | 'away' | 'overdue'

/** This node's view of one member: `entry` holds the signed statements, and the rest is derived locally. */
export interface Member {
  readonly id: NodeId
  readonly row: number
  readonly entry: MemberEntry
  status: Status
  /** When the member's status last changed. */
  since: Millis
  /** When the member was last heard on a link or signed something new. */
  heardAt: Millis
  /** Smoothed round-trip time of probes, in milliseconds. */
  rtt: number | undefined
  /** The member's latest coordinate, from a probe ack or from its health report. */
  coordinate: Coordinate | undefined
  /**
   * True if this node has itself detected that the member is failed or overdue. `force-leave` takes effect only on such
   * a member.
   */
  missing: boolean
  /**
   * The member was pruned or has been gone for a long time, and is no longer listed. It is kept so that late gossip
   * does not reintroduce it.
   */
  reaped: boolean
  /** When the member was last sent the suspicions against it. */
  notifiedAt: number
}

export const STATUSES: readonly Status[] = ['alive', 'suspect', 'failed', 'left', 'away', 'overdue']
const FAILED = STATUSES.indexOf('failed')
const REAPED = 0x80
const MISSING = 0x40
const FLAGS = REAPED | MISSING

/** Caches unpacked coordinates, because every member event needs one. */
const unpacked = new WeakMap<Uint8Array, Coordinate | undefined>()
function unpackedOf(packed: Uint8Array): Coordinate | undefined {
  if (!unpacked.has(packed)) unpacked.set(packed, unpackCoordinate(packed))
  return unpacked.get(packed)
}

/** Fields that only a few members have at a time. */
interface Rare {
  rtt: number | undefined
  coordinate: Coordinate | undefined
  notifiedAt: number
}

/**
 * Local per-member state, stored in columns so that a typical member takes 17 bytes in a fleet of ten thousand. A
 * `Member` is a handle created on demand: compare handles by `row`, not by identity.
 */
export interface MemberStore {
  readonly size: number
  has(node: NodeId): boolean
  get(node: NodeId): Member | undefined
  /** When the member in this row was marked failed; undefined if it is not failed. */
  failedAt(row: number): Millis | undefined
  add(node: NodeId, now: Millis): Member
  delete(member: Member): void
  values(): IterableIterator<Member>
  having(...statuses: readonly Status[]): IterableIterator<Member>
  count(status: Status): number
  /** Like `count`, but omits members that are hidden from the member list because they were pruned or are long gone. */
  countListed(status: Status): number
  /** Copies the members of another store that shares the node index. */
  copy(other: MemberStore): void
  readonly columns: Pick<Columns, 'marks' | 'since' | 'heardAt'>
}

interface Columns {
  readonly table: MemberTable
  /** 0 for an empty row, else the index in STATUSES + 1, combined with the REAPED and MISSING flags. */
  marks: Uint8Array
  since: Float64Array
  heardAt: Float64Array
  readonly rare: Map<number, Rare>
  readonly counts: number[]
  /**
   * For each status, the number of members that are no longer listed because they were pruned or are long gone. They
   * are also included in `counts`.
   */
  readonly reaped: number[]
}

const statusAt = ({ marks }: Columns, row: number): number => (marks[row]! & ~FLAGS) - 1
function tally(columns: Columns, row: number, change: 1 | -1): void {
  const status = statusAt(columns, row)
  columns.counts[status]! += change
  if ((columns.marks[row]! & REAPED) !== 0) columns.reaped[status]! += change
}
function rarely({ rare }: Columns, row: number): Rare {
  let known = rare.get(row)
  if (known === undefined) {
    known = { rtt: undefined, coordinate: undefined, notifiedAt: 0 }
    rare.set(row, known)
  }
  return known
}

class Handle implements Member {
  readonly id: NodeId
  readonly row: number
  readonly #of: Columns
  constructor(of: Columns, { node, row }: IndexedNode) {
    this.#of = of
    this.id = node
    this.row = row
  }
  get entry(): MemberEntry {
    return this.#of.table.entries.at(this.row)!
  }
  get status(): Status {
    return STATUSES[statusAt(this.#of, this.row)]!
  }
  set status(status) {
    this.#mark((this.#of.marks[this.row]! & FLAGS) | (STATUSES.indexOf(status) + 1))
  }
  get since(): Millis {
    return this.#of.since[this.row] as Millis
  }
  set since(at) {
    this.#of.since[this.row] = at
    this.#changed()
  }
  get heardAt(): Millis {
    return this.#of.heardAt[this.row] as Millis
  }
  set heardAt(at) {
    this.#of.heardAt[this.row] = at
    if (this.entry.record.body.class === 'intermittent') this.#changed()
  }
  get reaped(): boolean {
    return (this.#of.marks[this.row]! & REAPED) !== 0
  }
  set reaped(reaped) {
    this.#mark((this.#of.marks[this.row]! & ~REAPED) | (reaped ? REAPED : 0))
  }
  get missing(): boolean {
    return (this.#of.marks[this.row]! & MISSING) !== 0
  }
  set missing(missing) {
    if (missing) this.#of.marks[this.row]! |= MISSING
    else this.#of.marks[this.row]! &= ~MISSING
  }
  get coordinate(): Coordinate | undefined {
    const reported = this.entry.healthReport?.body.coordinate
    return this.#of.rare.get(this.row)?.coordinate ?? (reported === undefined ? undefined : unpackedOf(reported))
  }
  set coordinate(coordinate) {
    if (coordinate !== undefined || this.#of.rare.has(this.row)) rarely(this.#of, this.row).coordinate = coordinate
    this.#changed()
  }
  get rtt(): number | undefined {
    return this.#of.rare.get(this.row)?.rtt
  }
  set rtt(rtt) {
    rarely(this.#of, this.row).rtt = rtt
    this.#changed()
  }
  get notifiedAt(): number {
    return this.#of.rare.get(this.row)?.notifiedAt ?? 0
  }
  set notifiedAt(at) {
    rarely(this.#of, this.row).notifiedAt = at
  }
  #mark(mark: number): void {
    tally(this.#of, this.row, -1)
    this.#of.marks[this.row] = mark
    tally(this.#of, this.row, 1)
    this.#changed()
  }
  #changed(): void {
    this.#of.table.changes.note(this.id)
  }
}

export function createMemberStore(nodeIndex: NodeIndex, table: MemberTable): MemberStore {
  const all: Columns = {
    table,
    marks: new Uint8Array(0),
    since: new Float64Array(0),
    heardAt: new Float64Array(0),
    rare: new Map(),
    counts: STATUSES.map(() => 0),
    reaped: STATUSES.map(() => 0),
  }
  const { counts, reaped } = all

  const handle = (row: number): Member => new Handle(all, nodeIndex.nodes[row]!)
  const present = (indexed: IndexedNode | undefined): indexed is IndexedNode =>
    indexed !== undefined && (all.marks[indexed.row] ?? 0) !== 0
  const members: MemberStore & { size: number } = {
    size: 0,
    columns: all,
    has: node => present(nodeIndex.lookup(node)),
    get(node) {
      const indexed = nodeIndex.lookup(node)
      return present(indexed) ? new Handle(all, indexed) : undefined
    },
    failedAt: row => (statusAt(all, row) === FAILED ? millis(all.since[row]!) : undefined),
    add(node, now) {
      const indexed = nodeIndex.hold(node)
      all.marks = grownTo(all.marks, indexed.row)
      all.since = grownTo(all.since, indexed.row)
      all.heardAt = grownTo(all.heardAt, indexed.row)
      all.marks[indexed.row] = 1
      all.since[indexed.row] = now
      all.heardAt[indexed.row] = now
      tally(all, indexed.row, 1)
      table.changes.note(node)
      members.size += 1
      return new Handle(all, indexed)
    },
    delete({ id, row }) {
      tally(all, row, -1)
      table.changes.note(id)
      all.marks[row] = 0
      all.rare.delete(row)
      members.size -= 1
      nodeIndex.release(nodeIndex.lookup(id)!)
    },
    *values() {
      for (let row = 0; row < all.marks.length; row++) if (all.marks[row] !== 0) yield handle(row)
    },
    *having(...statuses) {
      if (statuses.every(status => counts[STATUSES.indexOf(status)] === 0)) return
      const wanted = statuses.map(status => STATUSES.indexOf(status) + 1)
      for (let row = 0; row < all.marks.length; row++) if (wanted.includes(all.marks[row]! & ~FLAGS)) yield handle(row)
    },
    count: status => counts[STATUSES.indexOf(status)]!,
    countListed: status => members.count(status) - reaped[STATUSES.indexOf(status)]!,
    copy(other) {
      const { length } = nodeIndex.nodes
      all.marks = other.columns.marks.slice(0, length)
      all.since = other.columns.since.slice(0, length)
      all.heardAt = other.columns.heardAt.slice(0, length)
      members.size = other.size
      for (const [index, status] of STATUSES.entries()) {
        counts[index] = other.count(status)
        reaped[index] = other.count(status) - other.countListed(status)
      }
    },
  }
  return members
}

/** A member as the API and the rest of the daemon see it. */
export interface MemberSnapshot {
  readonly id: NodeId
  readonly name: string
  readonly addresses: readonly Address[]
  readonly status: Status
  readonly class: NodeClass
  readonly zone: string
  readonly group: string
  readonly tags: Readonly<Record<string, string>>
  readonly epoch: number
  readonly version: string
  readonly features: readonly string[]
  /** The memory available to apps on this member, in bytes, if its fleetd reports it. */
  readonly memory?: number | undefined
  readonly layers: readonly LayerStatus[]
  readonly health: Health
  readonly reason: string
  readonly taint: readonly string[]
  /** The operator's reason for draining the whole node; null while it is in service. */
  readonly drained: string | null
  readonly images: readonly Digest[]
  /** The subset of `images` that the member holds completely. */
  readonly whole: readonly Digest[]
  /** A summary of the member's image replicas, if it has more than fit in `images`. */
  readonly inventory: Inventory | null
  /** The member has no space for more replicas. */
  readonly full: boolean
  readonly services: readonly ServiceState[]
  readonly network?: PrivateNetworkRecord | undefined
  readonly promises: readonly PromiseReport[]
  readonly troubles?: readonly HostTrouble[] | undefined
  /** For a replacement host: the node that it replaces and the host name that it was launched under. Otherwise null. */
  readonly replaces: { readonly node: NodeId; readonly host: string } | null
  /** True if the member reports that a second daemon is running with the same node key. */
  readonly duplicated?: boolean
  /** The member has refused a document that only a newer fleetd understands. */
  readonly needsUpgrade?: NeedsUpgrade | undefined
  /** Smoothed round-trip time of probes; null if none was measured. */
  readonly rttMs: number | null
  /** The member's network coordinate (see `rttBetween`); null until it has published one. */
  readonly coordinate: Coordinate | null
  readonly since: Millis
  readonly metered?: true | undefined
  /**
   * For an intermittent member, when this node last received either traffic from it on a link or a new statement that
   * it signed.
   */
  readonly heardAt?: Millis
  /** The member's signed certificate, as an encoded CERTIFICATE statement. */
  readonly certificate: Uint8Array
}

/** A service from the member's record, with its last reported health. */
export type ServiceState = Service & Pick<ServiceReport, 'health' | 'weight'>

const NONE: readonly never[] = []
function servicesOf({ record, healthReport }: MemberEntry): readonly ServiceState[] {
  if (record.body.services === undefined) return NONE
  const states = new Map(healthReport?.body.services?.map(state => [state.name, state]))
  return record.body.services.map(service => ({
    health: 'unknown',
    weight: 0,
    ...service,
    ...states.get(service.name),
  }))
}

export function viewOf(member: Member): MemberSnapshot {
  const { record, healthReport } = member.entry
  return {
    id: member.id,
    name: record.body.name,
    addresses: record.body.addresses,
    status: member.status,
    class: record.body.class,
    zone: record.body.zone,
    group: record.body.group,
    tags: record.body.tags,
    epoch: record.body.epoch,
    version: record.body.version,
    features: record.body.features ?? NONE,
    memory: record.body.memory,
    certificate: record.body.certificate,
    layers: healthReport?.body.layers ?? NONE,
    health: healthReport?.body.health ?? 'unknown',
    reason: healthReport?.body.reason ?? '',
    taint: healthReport?.body.taint ?? NONE,
    drained: healthReport?.body.drained ?? null,
    ...(healthReport === undefined ? { images: NONE, whole: NONE } : imagesOf(healthReport.body)),
    inventory: healthReport?.body.inventory ?? null,
    full: healthReport?.body.full ?? false,
    services: servicesOf(member.entry),
    network: record.body.network,
    promises: healthReport?.body.promises ?? NONE,
    troubles: healthReport?.body.troubles,
    replaces: record.body.replaces ?? null,
    duplicated: record.body.duplicated === true,
    needsUpgrade: record.body.needsUpgrade,
    rttMs: member.rtt ?? null,
    coordinate: member.coordinate ?? null,
    since: millis(Math.floor(member.since)),
    ...(record.body.class === 'intermittent' && { heardAt: millis(Math.floor(member.heardAt)) }),
    ...(isMetered(record.body) && { metered: true }),
  }
}

function imagesOf({ images, whole = 0, wholeLayers, layers }: HealthReport): Pick<MemberSnapshot, 'images' | 'whole'> {
  if (wholeLayers === undefined) return { images, whole: images.slice(0, whole) }
  const installed = wholeLayers.flatMap(at => layers[at]?.digest ?? [])
  return { images: [...images, ...installed], whole: [...images.slice(0, whole), ...installed] }
}
