import * as z from 'zod'
import { fields, LIMITS, type NodeId } from '../../../protocol/index.ts'
import {
  type Claim,
  credibleClaim,
  isNewer,
  type LedgerValue,
  type Position,
  type VoterState,
} from '../../../rollout/index.ts'
import { timeLimit } from '../../base/time-limit.ts'
import type { Network } from '../../network/index.ts'
import { BYTES, defineRpc, message } from '../../network/rpc/define.ts'
import { alreadyRecoveredError } from '../client/refusal-error.ts'
import type { LedgerContext } from '../context.ts'
import type { GroupView } from '../group-view.ts'
import { openSignedValue, type SignedValue, signValue } from './signed-values.ts'

/**
 * The RPC that asks a peer for a newer ledger value. The request holds a group and the epoch and version that the
 * caller knows. The response is a newer signed value, or empty if the peer has none.
 */
const NEWS = defineRpc('ledger-news', {
  request: message(z.tuple([fields.label, fields.counter, fields.counter]), LIMITS.name * 2),
  response: BYTES,
})
const REQUEST_TIMEOUT_MS = 5_000
/** How long voter discovery waits for a second member to confirm or contradict the first answer. */
const DISCOVERY_TIMEOUT_MS = 2_000
/** How many neighbours are asked at once. */
const FANOUT = 5
const NO_POSITION: Position = { epoch: 0, version: 0 }

interface Witnessed {
  readonly position: Position
  /** Whether the result is final: a neighbour has answered, or this node has never had peers. */
  readonly isComplete: boolean
}

export function serveNews(
  network: Network,
  newsOf: (group: string, asker: NodeId) => Promise<GroupNews | undefined>,
): void {
  NEWS.serve(
    network,
    async ([group, epoch, version], from) =>
      (await newsOf(group, from))?.signedValueAfter({ epoch, version }) ?? new Uint8Array(),
  )
}

/**
 * Treats a signed ledger value as a report of who the voters are, from both its signer and the peer that relayed it.
 */
const claimsOf = (peer: NodeId, { value, signer }: SignedValue): Claim[] =>
  [...new Set([peer, signer])].map(from => ({ from, value }))

/** Exchanges a group's ledger values with peers, without a quorum. A value is trusted only with a voter's signature. */
export class GroupNews {
  readonly #view: GroupView
  readonly #context: LedgerContext
  #kept: SignedValue | undefined

  constructor(view: GroupView, context: LedgerContext) {
    this.#view = view
    this.#context = context
  }

  /** Caches the newest voter-signed ledger value, so that it can be relayed with the voter's signature. */
  keep(signed: SignedValue): void {
    if (this.#kept === undefined || isNewer(signed.value, this.#kept.value)) this.#kept = signed
  }

  /** Returns the newest verified ledger value as a signed message, if that value is newer than `position`. */
  signedValueAfter(position: Position): Uint8Array | undefined {
    // Never sign an unverified value. The requesting peer may mistake this node for a voter, or count the signature as
    // a confirmation of the value.
    const value = this.#view.newest('verified')
    if (value === undefined || !isNewer(value, position)) return undefined
    const kept = this.#kept
    const canRelay = kept !== undefined && !isNewer(value, kept.value) && this.#context.members.isMember(kept.signer)
    return (canRelay ? kept : signValue(this.#context, value)).bytes
  }

  /** Asks one neighbour for a ledger value that is newer than `known`. */
  askNeighbour(known: Position, signal: AbortSignal, peer: NodeId): Promise<SignedValue | undefined> {
    return this.#ask(peer, known, signal)
  }

  /**
   * Asks neighbours for the current voters, and sends future requests to those voters. With `widely`, asks other
   * members too. `onFound` is called for each newer epoch.
   */
  async discover(outer: AbortSignal, options?: { widely: boolean; onFound(): void }): Promise<void> {
    const { network, members } = this.#context
    const view = this.#view
    const signal = timeLimit(DISCOVERY_TIMEOUT_MS, outer)
    const known = view.value ?? NO_POSITION
    const asked = new Set([network.self])
    const claims: Claim[] = []
    const follow = (isComplete: boolean): void => {
      const { voters, epoch } = view.lastVoters()
      const isNew = view.value === undefined && !voters.includes(network.self)
      const value = credibleClaim(claims, { voters, epoch, isNew, isComplete, isAlive: members.isAlive })
      if (value !== undefined) view.useVotersOf(value, 'unverified')
      if (view.lastVoters().epoch !== epoch) options?.onFound()
    }
    const askAll = async (peers: readonly NodeId[], asksNamed: boolean): Promise<unknown> =>
      Promise.allSettled(
        peers.map(async peer => {
          if (asked.has(peer)) return
          asked.add(peer)
          const signed = await this.#ask(peer, known, signal)
          if (signed === undefined || !view.isKnownEra(signed.value)) return
          claims.push(...claimsOf(peer, signed))
          follow(false)
          const isOpen = asksNamed && signed.value.epoch > view.lastVoters().epoch
          if (isOpen) await askAll(signed.value.voters.filter(members.isAlive), false)
        }),
      )
    const others =
      options?.widely === true ? [...this.#sample(members.alive(view.group)), ...this.#sample(members.alive())] : []
    await askAll([...this.#sample(members.neighbours()), ...others], true)
    follow(!outer.aborted)
  }

  /**
   * The newest value that this node or any live member has. Throws `refused` if a member has applied a recovery that
   * this node lacks.
   */
  async gather(signal: AbortSignal): Promise<LedgerValue | undefined> {
    const { members } = this.#context
    const view = this.#view
    const known = view.newest()
    const answers = await Promise.all(
      members.alive().map(async peer => {
        const signed = await this.#ask(peer, known ?? NO_POSITION, signal).catch(() => undefined)
        if (signed !== undefined && !view.isKnownEra(signed.value)) throw alreadyRecoveredError(view.group, peer)
        return signed === undefined ? [] : claimsOf(peer, signed)
      }),
    )
    // Use the most lenient rules for trusting what members report. The result is only shown to an operator, never used
    // to route requests.
    const context = { ...view.lastVoters(), isNew: true, isComplete: true, isAlive: members.isAlive }
    return credibleClaim(answers.flat(), context) ?? known
  }

  /** Finds the newest value that this node or a neighbour can prove was committed, to detect stale voter state. */
  async witness({ first, value }: VoterState, signal: AbortSignal): Promise<Witnessed> {
    const { members, dataDir } = this.#context
    const asked = this.#sample(members.neighbours())
    const answers = await Promise.allSettled(asked.map(peer => this.#ask(peer, value, signal)))
    const proven = answers.flatMap(answer =>
      answer.status === 'fulfilled' && answer.value !== undefined && first.voters.includes(answer.value.signer)
        ? [answer.value.value]
        : [],
    )
    const all: Position[] = [...proven, this.#view.newest() ?? NO_POSITION]
    const hasHadPeers = async (): Promise<boolean> => (await dataDir.peers.load().catch(() => [])).length > 0
    return {
      position: all.reduce((a, b) => (isNewer(b, a) ? b : a)),
      isComplete: answers.some(({ status }) => status === 'fulfilled') || !(await hasHadPeers()),
    }
  }

  #sample(nodes: readonly NodeId[]): NodeId[] {
    return this.#context.random.shuffle(nodes).slice(0, FANOUT)
  }

  async #ask(peer: NodeId, known: Position, signal: AbortSignal): Promise<SignedValue | undefined> {
    const { network, members } = this.#context
    const { group } = this.#view
    const limit = timeLimit(REQUEST_TIMEOUT_MS, signal)
    const answer = await NEWS.call(network, peer, [group, known.epoch, known.version], limit, members.addresses(peer))
    const signed = answer.byteLength > 0 ? openSignedValue(this.#context, answer) : 'ignore'
    return typeof signed === 'string' || signed.value.group !== group ? undefined : signed
  }
}
