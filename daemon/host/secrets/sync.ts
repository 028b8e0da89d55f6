import type { Logger } from 'pino'
import {
  type Digest,
  FleetError,
  LIMITS,
  type NodeId,
  type Secret,
  type Statement,
  sha256,
} from '../../../protocol/index.ts'
import { AntiEntropy, type ReplicatedSet } from '../../cluster/anti-entropy.ts'
import type { RequestOf } from '../../network/rpc/define.ts'
import type { Holder } from './holder.ts'
import type { SecretPeers } from './peers.ts'
import type { SecretStore } from './store.ts'
import { retentionIn } from './versions.ts'
import { OFFER, PAGE_ITEMS } from './wire.ts'

/** The delay before a sync round. It batches sync requests, and gives a new neighbor's member record time to arrive. */
const GATHER_MS = 500
const RETRY_MS = [1_000, 4_000, 16_000]
/** The interval between periodic sync rounds. A host without secrets skips them. */
const IDLE_MS = 5 * 60_000
/** A round dials other members, so a metered host makes one a day. */
const METERED_IDLE_ROUNDS = (24 * 3_600_000) / IDLE_MS
/** How many random members a round queries. */
const FANOUT = 3

export interface SyncInit {
  readonly store: SecretStore
  readonly peers: SecretPeers
  readonly holder: Holder
  readonly group: () => string
  readonly log: Logger
}

const fingerprintOf = (versions: readonly Digest[]): Digest => sha256(Buffer.from(versions.toSorted().join('')))

/**
 * Runs anti-entropy for a group's secrets. Hosts pull and never push. If a queried host finds that its secrets differ
 * from the caller's, the queried host starts a pull of its own.
 */
export class Sync implements ReplicatedSet {
  readonly name = 'secrets'
  readonly gatherMs = GATHER_MS
  readonly retryMs = (failures: number): number | undefined => RETRY_MS[failures]
  private readonly rounds: AntiEntropy
  private idle: NodeJS.Timeout | undefined

  constructor(private readonly init: SyncInit) {
    this.rounds = new AntiEntropy(this, init.log)
    init.peers.serve(OFFER, (request, from) => this.offer(from, request))
  }

  start(): void {
    const { peers } = this.init
    let rounds = 0
    this.idle = setInterval(() => {
      if (++rounds % METERED_IDLE_ROUNDS === 0 || !peers.isMetered(peers.self)) this.spread()
    }, IDLE_MS).unref()
    this.rounds.start().request()
  }

  linkUp(peer: NodeId): void {
    this.rounds.request(peer)
    // Also sync with random members of this host's group. Even if `peer` is in another group, the new link may have
    // healed a partition that separated this host from them.
    this.spread()
  }

  /** Schedules a sync with a few random members, if this host holds any secrets. */
  spread(): void {
    if (this.init.store.all().length > 0) this.rounds.request()
  }

  async stop(): Promise<void> {
    clearInterval(this.idle)
    await this.rounds.stop()
  }

  /**
   * Chooses the peers for a sync round. Includes members of this host's former groups, so that it learns when a secret
   * that it still holds is removed.
   */
  *choose(due: readonly NodeId[], isSampling: boolean): Iterable<NodeId> {
    const { store, peers } = this.init
    const statements = store.all().map(({ statement }) => statement)
    const named = new Set(statements.flatMap(({ body }) => body.hosts))
    for (const group of new Set([this.init.group(), ...statements.map(({ body }) => body.group)])) {
      const askable = peers.askable(group).map(({ id }) => id)
      // A metered host that has something new says so in its own round.
      const sampled = askable.filter(id => !peers.isMetered(id) || peers.isMetered(peers.self))
      // Also pick one host from the secrets' `hosts` lists: a random sample could miss the few authorized members.
      const random = isSampling ? [...sampled.slice(0, FANOUT), sampled.find(id => named.has(id))] : []
      yield* askable.filter(id => due.includes(id) || random.includes(id))
    }
    // Include peers whose member records have not arrived yet. A sync with such a peer fails, but the failure causes a
    // retry, whereas skipping the peer would not.
    yield* due.filter(id => peers.groupOf(id) === undefined)
  }

  async exchange(peer: NodeId, signal: AbortSignal, isReply: boolean): Promise<void> {
    const { store, peers, holder } = this.init
    const group = peers.groupOf(peer)
    if (group === undefined)
      throw new FleetError('unavailable', "cannot sync secrets with a peer that is not in this host's member list yet")
    const fingerprint = fingerprintOf(this.kept(group).map(({ id }) => id))
    const request = { group, certificate: peers.certificate(), fingerprint, isReply }
    const offered = await peers.ask(peer, OFFER, request, signal)
    let missing = offered.filter(version => store.get(version) === undefined)
    while (missing.length > 0) {
      const { received } = await holder.fetch(peer, missing.slice(0, PAGE_ITEMS), { isPinned: false, signal })
      if (received.length === 0) return
      missing = missing.filter(version => !received.includes(version))
      if (received.some(version => store.get(version) !== undefined)) this.spread()
    }
  }

  private offer(from: NodeId, { group, certificate, fingerprint, isReply }: RequestOf<typeof OFFER>): Digest[] {
    const kept = this.kept(group)
    const mayHold = this.init.peers.admission(from, certificate)
    const versions = kept.filter(mayHold).map(({ id }) => id)
    if (fingerprintOf(versions) === fingerprint) return []
    if (!isReply) this.rounds.request(from, { isReply: true })
    return versions.slice(0, LIMITS.storedSecrets)
  }

  /**
   * Lists the retained versions and removals of a group's secrets, newest first, so that a receiver sees a removal
   * before any older version.
   */
  private kept(group: string): Statement<Secret>[] {
    const kept = this.init.store.histories(group).flatMap(history => {
      const retentionOf = retentionIn(history)
      return history.filter(statement => retentionOf(statement) === 'kept')
    })
    return kept.sort((a, b) => b.clock - a.clock)
  }
}
