import { encodeAnswer } from '../../daemon/ledger/client/outcome-deltas.ts'
import type { Base } from '../../daemon/ledger/gossip/announcements.ts'
import { baseIdOf, encodeDelta, MAX_ANNOUNCED_DELTA_BYTES, type NodeId } from '../../protocol/index.ts'
import { encodeProposal, encodeReply, encodeRequest, encodeValue, type LedgerValue } from '../../rollout/index.ts'
import type { LedgerMessage } from '../../test/sim/ledger/types.ts'
import { type Figure, median } from '../report.ts'

/**
 * The maximum number of copies of a gossip message that a host forwards. Each mesh peer gets one, except the sender and
 * peers that asked for message ids only.
 */
const GOSSIP_COPIES = 4
/**
 * Message sizes taken from real daemons. The ledger announcement's size excludes the ledger delta. The health report is
 * delta-encoded and includes the audit log head.
 */
const ANNOUNCEMENT_BYTES = 420
const REPORT_BYTES = 600

/**
 * Counts the bytes that hosts send in a simulated rollout, excluding the image. Ledger messages are measured in their
 * real wire encoding.
 */
export class LedgerTraffic {
  readonly #hosts: number
  readonly #sent = new Map<NodeId, number>()
  readonly #requests = new Map<NodeId, number>()
  /** Caches encoded sizes, because many messages share the same content object. */
  readonly #sizes = new WeakMap<object, number>()
  /** The gossip bytes that each host forwards. */
  #gossipBytes: number
  #gossiped = 0
  #base: Base | undefined

  constructor(hosts: number, planBytes: number) {
    this.#hosts = hosts
    this.#gossipBytes = GOSSIP_COPIES * (planBytes + hosts * REPORT_BYTES)
  }

  gossip(value: LedgerValue): void {
    const bytes = encodeValue(value)
    const delta = encodeDelta(this.#base?.bytes ?? new Uint8Array(), bytes).byteLength
    // A delta that is too large for the gossip message is fetched once per host, so count only one copy of it.
    this.#gossipBytes +=
      GOSSIP_COPIES * ANNOUNCEMENT_BYTES + (delta > MAX_ANNOUNCED_DELTA_BYTES ? 1 : GOSSIP_COPIES) * delta
    this.#gossiped += 1
    this.#base = { id: baseIdOf(bytes), bytes }
  }

  message(from: NodeId, message: LedgerMessage): void {
    this.#sent.set(from, (this.#sent.get(from) ?? 0) + this.#sizeOf(message))
    if (message.type === 'proposal' || message.type === 'request')
      this.#requests.set(from, (this.#requests.get(from) ?? 0) + 1)
  }

  figures(leader: NodeId): Figure[] {
    const perHost = (this.#requests.get(leader) ?? 0) / this.#hosts
    return [
      { what: 'announcements', value: this.#gossiped, unit: '' },
      {
        what: 'sent by the median host',
        value: (this.#gossipBytes + median([...this.#sent.values()])) / 1e6,
        unit: 'MB',
      },
      {
        what: 'sent by the leading voter',
        value: (this.#gossipBytes + (this.#sent.get(leader) ?? 0)) / 1e6,
        unit: 'MB',
      },
      { what: 'its requests for each host', value: perHost, unit: '', target: 'at most 4', held: perHost <= 4 },
    ]
  }

  #sizeOf({ type, body }: LedgerMessage): number {
    if (type === 'proposal') return encodeProposal('web', body).byteLength
    if (type === 'outcome') return encodeAnswer(body, this.#base).byteLength
    const key = type === 'reply' && 'value' in body ? body.value : body
    if (!this.#sizes.has(key))
      this.#sizes.set(key, (type === 'request' ? encodeRequest(body) : encodeReply(body)).byteLength)
    return this.#sizes.get(key)!
  }
}
