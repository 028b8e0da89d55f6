import * as z from 'zod'
import {
  type Coordinate,
  check,
  type Digest,
  decode,
  encode,
  FleetError,
  isName,
  issueText,
  LIMITS,
  NeedsUpgradeError,
  type NodeId,
  packCoordinate,
  packedCoordinate,
  unpackCoordinate,
} from '../../protocol/index.ts'
import { ALL_BUCKETS, BUCKETS, PARTS_BYTES } from './digest-tree.ts'

/**
 * The kinds of statement that membership gossips. These tags are sent as they are: `vitals` is a health report. A
 * `document` (plan, revocation, policy) is replicated as opaque bytes.
 */
export type GossipKind = 'record' | 'vitals' | 'suspicion' | 'dismissal' | 'document'

/**
 * A statement's version, with the most significant field first. `id`, the first 32 bits of the statement's id, breaks
 * ties.
 */
export type Rank = readonly [epoch: number, left: 0 | 1, seq: number, id: number]

/**
 * A summary of which versions of one member's statements a node has. Neighbours compare these summaries to find what
 * each lacks.
 */
export interface Key {
  readonly node: NodeId
  readonly record: Rank
  readonly healthReport: Rank | null
  /** The first 32 bits of the id of each suspicion and force-leave statement about the member. */
  readonly claims: readonly number[]
}

/** The membership messages on a link between neighbours. */
export type Frame =
  | { readonly type: 'probe'; readonly serial: number }
  /**
   * An ack carries the sender's coordinate (46 bytes). The prober uses it, with the round-trip time, to update its own
   * coordinate.
   */
  | { readonly type: 'ack'; readonly serial: number; readonly coordinate: Coordinate }
  /** Requests an indirect probe of `subject` (SWIM's ping-req). */
  | { readonly type: 'relay'; readonly serial: number; readonly subject: NodeId }
  /** The result of an indirect probe. `alive: false` is a nack. */
  | { readonly type: 'relayed'; readonly serial: number; readonly alive: boolean }
  /**
   * The top-level bucket digests, two 32-bit numbers each. The receiver replies with `keys` or `parts` if its own
   * digests differ, and otherwise sends nothing.
   */
  | { readonly type: 'digest'; readonly digests: readonly number[] }
  /**
   * The sub-bucket digests of buckets that differ and are too large to list. Answered with the `keys` of the
   * sub-buckets that differ.
   */
  | { readonly type: 'parts'; readonly buckets: readonly (readonly [bucket: number, digests: Uint8Array])[] }
  /** Everything that the sender has in these buckets. Answered with an `offer` and a `want`. */
  | {
      readonly type: 'keys'
      readonly buckets: readonly number[]
      readonly members: readonly Key[]
      readonly documents: readonly Digest[]
    }
  /** Lists the entries that the sender has and that were missing from the receiver's `keys`. Answered with a `want`. */
  | { readonly type: 'offer'; readonly members: readonly Key[]; readonly documents: readonly Digest[] }
  | { readonly type: 'want'; readonly members: readonly NodeId[]; readonly documents: readonly Digest[] }
  /**
   * Carries statements. `last` marks the end of the answer to a `want`. `continues` is never on the wire: the receiver
   * sets it when it splits a frame into pieces and more pieces follow.
   */
  | { readonly type: 'items'; readonly items: readonly Item[]; readonly last: boolean; readonly continues?: true }
export type Item = readonly [kind: GossipKind, bytes: Uint8Array]

/** Limit on keys per frame: twice what one bucket of a full table holds. */
export const MAX_KEYS = 2_048
/**
 * The maximum number of members or documents that one `want` frame may request, which bounds the size of the answer.
 */
export const MAX_WANTED = 128
const MAX_ITEMS = 2_048
/** The maximum length of `Key.claims`: a member can have up to 64 suspicions and 4 dismissals (force-leaves). */
const MAX_CLAIMS = 64 + 4

const serial = z.number().int().min(0).max(0xffff_ffff)
const isNode = (value: unknown): boolean => typeof value === 'string' && value.length <= 64
const node = z.custom<NodeId>(isNode, 'expected the id of a node')
const digest = z
  .string()
  .regex(/^[0-9a-f]{64}$/)
  .transform(text => text as Digest)
// For speed, these arrays are validated by hand instead of with a schema per element. A `keys` frame can hold 100,000
// numbers, and digests are most of what an idle node decodes.
const within = (value: unknown, min: number, max: number): boolean =>
  Number.isInteger(value) && (value as number) >= min && (value as number) <= max
const sums = z.custom<number[]>(
  value =>
    Array.isArray(value) &&
    value.length === 2 * BUCKETS &&
    value.every(each => within(each, -0x8000_0000, 0x7fff_ffff)),
  `expected ${2 * BUCKETS} signed 32-bit integers`,
)
const isWord = (value: unknown): boolean => within(value, 0, 0xffff_ffff)
const isRank = (value: unknown): boolean =>
  Array.isArray(value) &&
  value.length === 4 &&
  within(value[0], 0, Number.MAX_SAFE_INTEGER) &&
  within(value[1], 0, 1) &&
  within(value[2], 0, Number.MAX_SAFE_INTEGER) &&
  isWord(value[3])
const isKey = (value: unknown): boolean => {
  if (!Array.isArray(value) || value.length !== 4) return false
  const [id, record, healthReport, claims] = value as unknown[]
  const areClaims = Array.isArray(claims) && claims.length <= MAX_CLAIMS && claims.every(isWord)
  return isNode(id) && isRank(record) && (healthReport === null || isRank(healthReport)) && areClaims
}
const KINDS: readonly GossipKind[] = ['record', 'vitals', 'suspicion', 'dismissal', 'document']
const isItem = (value: unknown): value is Item =>
  Array.isArray(value) && value.length === 2 && isName(value[0]) && value[1] instanceof Uint8Array
/**
 * Whether this version of fleetd recognizes an item's kind. A newer fleetd may relay unknown kinds. They are skipped,
 * because rejecting the frame would close the link and lose the frame's other items.
 */
const isKnown = ([kind]: Item): boolean => KINDS.includes(kind)
const isParts = (value: unknown): boolean =>
  Array.isArray(value) &&
  value.length === 2 &&
  within(value[0], 0, BUCKETS - 1) &&
  value[1] instanceof Uint8Array &&
  value[1].byteLength === PARTS_BYTES
const listOf = <T>(max: number, what: string, isOne: (value: unknown) => boolean) =>
  z.custom<T[]>(
    value => Array.isArray(value) && value.length <= max && value.every(isOne),
    `expected at most ${max} ${what}`,
  )
const members = listOf<[NodeId, Rank, Rank | null, number[]]>(MAX_KEYS, 'keys of members', isKey).transform(keys =>
  keys.map(([id, record, healthReport, claims]): Key => ({ node: id, record, healthReport, claims })),
)
const documents = z.array(digest).max(MAX_KEYS)
const bucketNumbers = listOf<number>(BUCKETS, 'numbers of buckets', each => within(each, 0, ALL_BUCKETS - 1))

// The schema of each frame type. The type is the first element of the encoded frame.
const SCHEMAS: { readonly [K in Frame['type']]: z.ZodType<Extract<Frame, { type: K }>> } = {
  probe: z.tuple([z.literal('probe'), serial]).transform(([type, n]) => ({ type, serial: n })),
  ack: z
    .tuple([z.literal('ack'), serial, packedCoordinate])
    .transform(([type, n, packed]) => ({ type, serial: n, coordinate: unpackCoordinate(packed)! })),
  relay: z.tuple([z.literal('relay'), serial, node]).transform(([type, n, subject]) => ({ type, serial: n, subject })),
  relayed: z
    .tuple([z.literal('relayed'), serial, z.boolean()])
    .transform(([type, n, alive]) => ({ type, serial: n, alive })),
  digest: z.tuple([z.literal('digest'), sums]).transform(([type, digests]) => ({ type, digests })),
  parts: z
    .tuple([z.literal('parts'), listOf<[number, Uint8Array]>(BUCKETS, '[bucket, sub-bucket digests] pairs', isParts)])
    .transform(([type, buckets]) => ({ type, buckets })),
  keys: z
    .tuple([z.literal('keys'), bucketNumbers, members, documents])
    .transform(([type, buckets, keys, ids]) => ({ type, buckets, members: keys, documents: ids })),
  offer: z
    .tuple([z.literal('offer'), members, documents])
    .transform(([type, keys, ids]) => ({ type, members: keys, documents: ids })),
  want: z
    .tuple([z.literal('want'), listOf<NodeId>(MAX_WANTED, 'ids of nodes', isNode), z.array(digest).max(MAX_WANTED)])
    .transform(([type, nodes, ids]) => ({ type, members: nodes, documents: ids })),
  items: z
    .tuple([z.literal('items'), listOf<Item>(MAX_ITEMS, '[kind, statement] pairs', isItem), z.boolean()])
    .transform(([type, items, last]) => ({ type, items: items.filter(isKnown), last })),
}

const keysOf = (keys: readonly Key[]): unknown[] =>
  keys.map(key => [key.node, key.record, key.healthReport, key.claims])

export function encodeFrame(frame: Frame): Uint8Array {
  switch (frame.type) {
    case 'probe':
      return encode([frame.type, frame.serial])
    case 'ack':
      return encode([frame.type, frame.serial, packCoordinate(frame.coordinate)])
    case 'relay':
      return encode([frame.type, frame.serial, frame.subject])
    case 'relayed':
      return encode([frame.type, frame.serial, frame.alive])
    case 'digest':
      return encode([frame.type, frame.digests])
    case 'parts':
      return encode([frame.type, frame.buckets])
    case 'keys':
      return encode([frame.type, frame.buckets, keysOf(frame.members), frame.documents])
    case 'offer':
      return encode([frame.type, keysOf(frame.members), frame.documents])
    case 'want':
      return encode([frame.type, frame.members, frame.documents])
    case 'items':
      return encode([frame.type, frame.items, frame.last])
    default:
      return frame satisfies never
  }
}

/**
 * Decodes a membership frame. Throws `corrupt` or `too-large` if it is invalid, and the caller then closes the link.
 */
export function decodeFrame(frame: Uint8Array): Frame {
  const raw = decode(frame, LIMITS.linkFrame)
  const type: unknown = Array.isArray(raw) ? raw[0] : undefined
  if (typeof type !== 'string' || !Object.hasOwn(SCHEMAS, type))
    throw new FleetError('corrupt', 'cannot read a membership message from a peer: its type is missing or unknown')
  const parsed = check<Frame>(SCHEMAS[type as Frame['type']], raw)
  if (!parsed.success)
    throw new FleetError(
      'corrupt',
      `a peer sent a malformed membership message of type ${type}: ${issueText(parsed.issue)}`,
    )
  return parsed.data
}

export const encodeGossip = (gossipKind: GossipKind, statement: Uint8Array): Uint8Array =>
  encode([gossipKind, statement])

/** Decodes a gossip message. Throws `corrupt` or `too-large`, or NeedsUpgradeError for an unknown kind of statement. */
export function decodeGossip(message: Uint8Array): Item {
  const item = decode(message, LIMITS.gossip + 1024)
  if (!isItem(item))
    throw new FleetError('corrupt', 'cannot read membership gossip from a peer: the data is in the wrong format')
  if (!isKnown(item)) throw new NeedsUpgradeError('a membership message', `the kind "${item[0]}"`)
  return item
}
