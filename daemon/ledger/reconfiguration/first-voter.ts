import * as z from 'zod'
import {
  capabilitiesOf,
  type Digest,
  FleetError,
  fields,
  LIMITS,
  type Millis,
  type NodeId,
  toFleetError,
} from '../../../protocol/index.ts'
import { pause, timeLimit } from '../../base/time-limit.ts'
import { defineRpc, message, NIL, type Rpc } from '../../network/rpc/define.ts'
import type { LedgerContext } from '../context.ts'
import { handoversSchema } from './handover-store.ts'

/**
 * The RPC that sends a peer the chain of handovers from a given position on. It returns the length of the peer's chain.
 */
const SYNC = defineRpc('handovers', {
  request: message(z.tuple([fields.counter, handoversSchema])),
  response: message(fields.counter, LIMITS.name),
})
/** The RPC that offers a peer the first voter's role. The response says whether the peer accepts. */
const OFFER = defineRpc('handover-offer', { request: NIL, response: message(z.boolean(), LIMITS.name) })
/**
 * A witness's answer: the handover's id, null if it has none, or false if it has not been connected long enough to be
 * sure.
 */
const testimonySchema = z.union([fields.digest, z.null(), z.literal(false)])
type Testimony = z.infer<typeof testimonySchema>
/** The RPC that asks a peer which handover it has at a given position in the chain. */
const WITNESS = defineRpc('handover-witness', {
  request: message(fields.counter, LIMITS.name),
  response: message(testimonySchema, LIMITS.name),
})
const MAX_WITNESSES = 16
/** Witnesses are asked while this node serves a sync request, so this must be shorter than that request's timeout. */
const WITNESS_TIMEOUT_MS = 2_000
/** How long a member must have had neighbours before it is assumed to know every handover. */
const UP_TO_DATE_MS = 60_000
const REQUEST_TIMEOUT_MS = 3_000
/**
 * The time limit for each step of a handover: finding the next first voter, and sending the handover to that node. A
 * node that accepts the role and then starts to leave also waits this long for the handover to arrive.
 */
const STEP_TIMEOUT_MS = 10_000
const RETRY_MS = 200

/**
 * The first voter is the only voter of every ledger that has not begun. When it leaves, it signs a handover of that
 * role to another member, and tells all members.
 */
export class FirstVoterRole {
  readonly #node: LedgerContext
  /** Lists every group whose ledger this node may have created. */
  readonly #begun: () => Promise<readonly string[]>
  /** How many handovers this node has sent to each neighbour. */
  #sent = new Map<NodeId, number>()
  #accepted: { readonly from: NodeId; readonly until: number } | undefined
  #isLeaving = false
  /** Since when this node has had a neighbour whose fleetd supports handovers. */
  #linkedSince: Millis | undefined

  constructor(node: LedgerContext, begun: () => Promise<readonly string[]>) {
    this.#node = node
    this.#begun = begun
    SYNC.serve(node.network, ([position, statements], from) => this.#receive(from, position, statements))
    WITNESS.serve(node.network, position => this.#testify(position))
    OFFER.serve(node.network, async (_request, from) => {
      if ((await node.handovers.firstVoter()) !== from || this.#isLeaving) return false
      this.#accepted = { from, until: node.now() + STEP_TIMEOUT_MS }
      return true
    })
  }

  /** Sends all handovers to the neighbours that may lack some. Never throws. */
  async spread(): Promise<void> {
    const { directory, handovers, members, now, log } = this.#node
    const peers = members
      .neighbours()
      .flatMap(peer => directory.find(peer) ?? [])
      .filter(each => capabilitiesOf(each).readsPerAppLedger)
    this.#linkedSince = peers.length === 0 ? undefined : (this.#linkedSince ?? now())
    const { length } = await handovers.read().catch(() => [])
    if (length === 0) return
    const behind = peers.filter(({ id }) => this.#sent.get(id) !== length)
    this.#sent = new Map(peers.map(({ id }) => [id, length]))
    await Promise.all(
      behind.map(({ id }) =>
        this.#sync(id).catch(error => {
          this.#sent.delete(id)
          log.debug(
            { peer: id, err: error },
            'failed to tell a peer which node is now the initial voter for new groups; will retry',
          )
        }),
      ),
    )
  }

  /**
   * If this node is the first voter, hands that role over. Refuses to take the role until `stay` is called. A failure
   * is logged, not thrown.
   */
  async leave(successor: NodeId | undefined): Promise<void> {
    const { network, trust, log } = this.#node
    this.#isLeaving = true
    if (trust.authority() === undefined) return
    try {
      if ((await this.#settledFirstVoter()) === network.self) await this.#handOver(successor)
    } catch (error) {
      const cause = toFleetError(error).message
      log.warn(
        `failed to hand over the role of initial voter for new groups: ${cause}; a group created later may have no quorum until you bring this host back or recover that group's ledger`,
      )
    }
  }

  stay(): void {
    this.#isLeaving = false
  }

  /**
   * Stores a peer's handovers, and returns how many this node now has. One signed by a revoked node is stored only if
   * other members confirm it.
   */
  async #receive(sender: NodeId, from: number, statements: readonly Uint8Array[]): Promise<number> {
    const { handovers } = this.#node
    let length = await handovers.add(from, statements)
    while (from <= length && length < from + statements.length) {
      const signer = await handovers.firstVoter()
      if (signer === undefined || !this.#node.trust.demand().revoked.has(signer)) break
      const before = length
      length = await handovers.add(from, statements, await this.#askWitnesses(sender, length))
      if (length === before) break
    }
    return length
  }

  async #testify(position: number): Promise<Testimony> {
    const isUpToDate = this.#linkedSince !== undefined && this.#node.now() - this.#linkedSince >= UP_TO_DATE_MS
    return (await this.#node.handovers.read())[position]?.id ?? (isUpToDate ? null : false)
  }

  async #askWitnesses(sender: NodeId, position: number): Promise<Map<NodeId, Digest | null>> {
    const { network, directory, random } = this.#node
    const live = directory
      .all()
      .filter(
        each =>
          !['failed', 'left'].includes(each.status) &&
          each.id !== network.self &&
          capabilitiesOf(each).readsPerAppLedger,
      )
      .map(({ id }) => id)
    const nearestFirst = new Set([sender, ...this.#node.members.neighbours(), ...random.shuffle(live)])
    const asked = [...nearestFirst].filter(id => live.includes(id)).slice(0, MAX_WITNESSES)
    const witnesses = new Map<NodeId, Digest | null>()
    await Promise.all(
      [network.self, ...asked].map(async id => {
        const answer =
          id === network.self ? this.#testify(position) : this.#ask(id, WITNESS, position, WITNESS_TIMEOUT_MS)
        // Treat a missing answer as "there was no such handover", since that member might have contradicted the sender.
        const testimony = await answer.catch(() => null)
        if (testimony !== false) witnesses.set(id, testimony)
      }),
    )
    return witnesses
  }

  async #settledFirstVoter(): Promise<NodeId | undefined> {
    for (; ; await pause(RETRY_MS, new AbortController().signal)) {
      const holder = await this.#node.handovers.firstVoter()
      const accepted = this.#accepted
      if (accepted === undefined || accepted.from !== holder || this.#node.now() >= accepted.until) return holder
    }
  }

  async #handOver(successor: NodeId | undefined): Promise<void> {
    const candidates = this.#candidates(successor)
    if (candidates.length === 0) return
    const heir = await this.#findHeir(candidates)
    await this.#node.handovers.handTo(heir, this.#begun)
    this.#node.log.info({ heir }, 'another member has taken over from this node as the initial voter for new groups')
    await Promise.all([this.#tell(heir), this.spread()])
  }

  #candidates(successor: NodeId | undefined): NodeId[] {
    const { network, directory, random } = this.#node
    const able = directory
      .all()
      .filter(each => each.status === 'alive' && each.id !== network.self && capabilitiesOf(each).readsPerAppLedger)
    const isUnsteady = (member: (typeof able)[number]): boolean =>
      member.class === 'intermittent' || (directory.isSpare(member) && member.id !== successor)
    return random
      .shuffle(able)
      .toSorted((a, b) => Number(isUnsteady(a)) - Number(isUnsteady(b)))
      .map(({ id }) => id)
  }

  async #findHeir(candidates: readonly NodeId[]): Promise<NodeId> {
    const signal = timeLimit(STEP_TIMEOUT_MS)
    for (const peer of candidates) {
      if (signal.aborted) break
      const answer = await this.#sync(peer)
        .then(() => this.#ask(peer, OFFER, undefined))
        .catch(() => false)
      if (answer === true) return peer
    }
    throw new FleetError('refused', 'no other member agreed to take over as the initial voter for new groups')
  }

  async #tell(heir: NodeId): Promise<void> {
    for (const signal = timeLimit(STEP_TIMEOUT_MS); ; await pause(RETRY_MS, signal))
      try {
        return await this.#sync(heir)
      } catch (error) {
        if (signal.aborted) throw error
      }
  }

  async #sync(peer: NodeId): Promise<void> {
    const chain = await this.#node.handovers.read()
    const from = await this.#ask(peer, SYNC, [0, []])
    if (from >= chain.length) return
    const length = await this.#ask(peer, SYNC, [from, chain.slice(from).map(({ bytes }) => bytes)])
    if (length < chain.length)
      throw new FleetError(
        'refused',
        `peer ${peer} rejected some of the records of which node is the initial voter for new groups`,
      )
  }

  #ask<Q, A>(peer: NodeId, rpc: Rpc<Q, A>, request: Q, timeoutMs: number = REQUEST_TIMEOUT_MS): Promise<A> {
    return rpc.call(this.#node.network, peer, request, timeLimit(timeoutMs), this.#node.members.addresses(peer))
  }
}
