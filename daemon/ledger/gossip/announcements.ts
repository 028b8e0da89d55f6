import * as z from 'zod'
import {
  type Announcement,
  applyDelta,
  BASE_ID_BYTES,
  baseIdOf,
  encodeDelta,
  FleetError,
  fields,
  MAX_ANNOUNCED_DELTA_BYTES,
  type NodeId,
  SIGNED_VALUE,
} from '../../../protocol/index.ts'
import { isNewer, type Position } from '../../../rollout/index.ts'
import { timeLimit } from '../../base/time-limit.ts'
import type { Network } from '../../network/index.ts'
import { BYTES, defineRpc, message, type RequestOf } from '../../network/rpc/define.ts'
import type { SignedValue } from './signed-values.ts'

/**
 * The RPC that fetches a signed value. The request holds the group, the value's id, and whether the caller has the
 * delta base. The response is a delta against that base, or against empty input if the base is not available.
 */
const FETCH = defineRpc('ledger-notice', {
  request: message(z.tuple([fields.label, fields.bytes(BASE_ID_BYTES), z.boolean()]), 1_024),
  response: BYTES,
})
/**
 * Long, because the neighbour may still be fetching the value too, and giving up would also fail the peers that are
 * fetching it from this node.
 */
const REQUEST_TIMEOUT_MS = 20_000
// The next two limits apply separately to voters and non-voters, so that non-voters cannot displace a voter's value.
/** The number of signed values cached per group, as delta bases and to answer lagging neighbours. */
const MAX_KEPT = 6
/**
 * The maximum number of gossiped ledger values that may be waiting to be fetched. If this node does not poll the
 * ledger, any member can trigger such a fetch, not just a voter.
 */
const MAX_UNRESOLVED = 16
const NOTHING = new Uint8Array()

/** A signed value against which later ones can be delta-encoded. `id` is `baseIdOf(bytes)`. */
export interface Base {
  readonly id: Uint8Array
  readonly bytes: Uint8Array
}

interface Resolved {
  /** The signed value. Its id matches the gossiped id, but nothing else has been verified. */
  readonly bytes: Uint8Array
  /**
   * The delta from which `bytes` was rebuilt. Undefined unless the delta applies to the base that the gossip message
   * named.
   */
  readonly delta: Uint8Array | undefined
}

interface Entry extends Position {
  readonly id: Uint8Array
  readonly isFromVoter: boolean
  readonly resolved: Promise<Resolved | undefined>
  /** The full signed ledger value, set once it has been rebuilt from a delta or fetched. */
  bytes?: Uint8Array | undefined
}

const keyOf = (id: Uint8Array): string => Buffer.from(id).toString('hex')

const baseOf = (entry: Entry | undefined): Base | undefined => entry?.bytes && { id: entry.id, bytes: entry.bytes }

export function serveAnnouncements(network: Network, of: (group: string) => Announcements | undefined): void {
  FETCH.serve(network, async ([group, id, hasBase]) => {
    const resolved = await of(group)?.find(id)
    if (resolved === undefined) throw new FleetError('not-found', 'this node does not have the requested ledger update')
    return (hasBase ? resolved.delta : undefined) ?? encodeDelta(NOTHING, resolved.bytes)
  })
}

/** Caches a group's recent signed values, and converts them to and from announcements. */
export class Announcements {
  readonly #group: string
  readonly #network: Network
  readonly #kept = new Map<string, Entry>()
  /**
   * The highest epoch and version among the voter-signed ledger values evicted from the cache. Gossip about a value
   * that is no newer is ignored as a replay.
   */
  #floor: Position = { epoch: 0, version: 0 }
  readonly #unresolved = { voters: 0, others: 0 }

  constructor(group: string, network: Network) {
    this.#group = group
    this.#network = network
  }

  /**
   * Caches a ledger value that this node signed, and returns the message to gossip for it. The message holds the
   * value's id and, if small enough, a delta from the previous value.
   */
  add({ value: { epoch, version }, bytes }: SignedValue): Announcement {
    const base = this.newest()
    const delta = encodeDelta(base?.bytes ?? NOTHING, bytes)
    const id = baseIdOf(bytes)
    this.#keep({ id, epoch, version, isFromVoter: true, bytes, resolved: Promise.resolve({ bytes, delta }) })
    return {
      group: this.#group,
      epoch,
      version,
      notice: id,
      base: base?.id ?? null,
      delta: delta.byteLength > MAX_ANNOUNCED_DELTA_BYTES ? null : delta,
    }
  }

  /**
   * Gets the signed ledger value that a gossiped announcement refers to, by applying the announcement's delta or else
   * by asking the neighbour `from`. Returns undefined if the announcement is not new. Otherwise returns a promise,
   * which yields undefined if both methods fail.
   */
  take(announcement: Announcement, from: NodeId, isFromVoter: boolean): Promise<Uint8Array | undefined> | undefined {
    const { epoch, version, notice: id } = announcement
    const known = this.#kept.get(keyOf(id))
    const isRepeated = known !== undefined && (known.isFromVoter || !isFromVoter)
    if (isRepeated || !isNewer(announcement, this.#floor)) return undefined
    const signers = isFromVoter ? 'voters' : 'others'
    if (this.#unresolved[signers] >= MAX_UNRESOLVED) return undefined
    this.#unresolved[signers] += 1
    const entry: Entry = { id, epoch, version, isFromVoter, resolved: this.#resolve(announcement, from) }
    this.#keep(entry)
    return entry.resolved.then(resolved => {
      this.#unresolved[signers] -= 1
      entry.bytes = resolved?.bytes
      return entry.bytes
    })
  }

  /**
   * Waits if this node is still fetching the value. That lets each node fetch it from the peer that gossiped its id,
   * even before that peer has it.
   */
  async find(id: Uint8Array): Promise<Resolved | undefined> {
    return this.#kept.get(keyOf(id))?.resolved
  }

  /** Returns the latest value that a voter signed, of those that this node has in full. */
  newest(): Base | undefined {
    return baseOf([...this.#kept.values()].findLast(entry => entry.isFromVoter && entry.bytes !== undefined))
  }

  /** Returns the signed value with this id, if this node has it in full. */
  get(id: Uint8Array): Base | undefined {
    return baseOf(this.#kept.get(keyOf(id)))
  }

  #keep(entry: Entry): void {
    this.#kept.delete(keyOf(entry.id))
    this.#kept.set(keyOf(entry.id), entry)
    const alike = [...this.#kept.values()].filter(({ isFromVoter }) => isFromVoter === entry.isFromVoter)
    if (alike.length <= MAX_KEPT) return
    const oldest = alike[0]!
    this.#kept.delete(keyOf(oldest.id))
    if (oldest.isFromVoter && isNewer(oldest, this.#floor))
      this.#floor = { epoch: oldest.epoch, version: oldest.version }
  }

  async #resolve(
    { notice: id, base: baseId, delta: given }: Announcement,
    from: NodeId,
  ): Promise<Resolved | undefined> {
    const base = baseId === null ? NOTHING : (await this.find(baseId))?.bytes
    const request: RequestOf<typeof FETCH> = [this.#group, id, base !== undefined]
    try {
      const delta =
        given !== null && base !== undefined
          ? given
          : await FETCH.call(this.#network, from, request, timeLimit(REQUEST_TIMEOUT_MS))
      const bytes = applyDelta(base ?? NOTHING, delta, SIGNED_VALUE.maxBytes)
      if (Buffer.compare(baseIdOf(bytes), id) !== 0) return undefined
      return { bytes, delta: base === undefined ? (given ?? undefined) : delta }
    } catch {
      return undefined
    }
  }
}
