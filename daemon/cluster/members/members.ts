import { isDeepStrictEqual } from 'node:util'
import type { Logger } from 'pino'
import {
  changedRecord,
  createMembership,
  decodeGossip,
  isMetered,
  type MemberEvent,
  type MemberSnapshot,
  type Membership,
  type Profile,
  type SelfRecord,
  type SelfReport,
  type VerifiedStatement,
} from '../../../membership/index.ts'
import {
  type Address,
  assertHostTags,
  documentId,
  FleetError,
  type Millis,
  type NodeId,
  openRecord,
  type Random,
  RECORD,
} from '../../../protocol/index.ts'
import { leadMs } from '../../base/clock.ts'
import { yieldIfBusy } from '../../base/round-budget.ts'
import type { Stores } from '../../base/state/index.ts'
import { pause } from '../../base/time-limit.ts'
import { mapInTurns } from '../../base/turns.ts'
import type { GossipVerdict } from '../../network/index.ts'
import { createAuthorRateLimiter, verdictOf } from '../incoming.ts'
import { fittingSigner } from './fitting-signer.ts'
import { createUpgradeReporter, upgradeNeededFor } from './needs-upgrade.ts'
import { createReportDeltas, type HeadCarrier } from './report-deltas.ts'
import { type Runner, type RunnerInit, runOnNetwork } from './runner.ts'
import { openSavedDevices } from './saved-devices.ts'
import { createVerifier, type VerifierInit } from './verifier.ts'

const LEAVE_GRACE_MS = 500
/** The time after startup within which a daemon expects to reconnect to the peers of its previous run. */
export const RECONNECT_MS = 5_000

/** Another daemon that uses this node's key: when it was last heard, and the addresses in its record. */
export interface DuplicateIdentity {
  readonly at: Millis
  readonly addresses: readonly Address[]
}

/** Read-only view of the fleet's members. */
export interface MemberReader
  extends Pick<Membership, 'members' | 'changes' | 'links' | 'knows' | 'isRestored' | 'stats'> {
  find(node: NodeId): MemberSnapshot | undefined
  certificateOf(node: NodeId): Uint8Array | undefined
  /**
   * The state of the first member list sync since startup. `alone`: not synced, and no peer is connected or expected.
   */
  firstSync(): 'done' | 'pending' | 'alone'
  /** Makes a metered host fetch the members' health reports soon. Any other host gets them by gossip. */
  refresh(): void
  /** Asks the neighbour `peer` for a member's record. */
  fetch(peer: NodeId, node: NodeId): void
}

/** Controls this node's own membership: publishing its state, joining and leaving. */
export interface LocalMember {
  record(): SelfRecord
  changeRecord(change: Partial<SelfRecord>): void
  setHealthReport(healthReport: SelfReport): void
  /** Null unless a duplicate of this node's identity was detected in this run. */
  duplicate(): DuplicateIdentity | null
  join(addresses: readonly Address[], peer?: NodeId): void
  /** Announces a graceful leave. Resolves once the announcement has had time to reach the neighbours. */
  leave(): Promise<void>
}

/** Replicates operators' documents to every member. */
export interface DocumentGossip {
  /**
   * Stores and gossips a signed document, such as a rollout plan. Resolves once it is on disk. Throws `refused` if the
   * document table is full.
   */
  addDocument(document: Uint8Array): Promise<void>
  /** Deletes a document on this node only, and stops requesting it from peers. */
  dropDocument(document: Uint8Array): void
  /**
   * Asks peers again for the operator-signed documents that this node rejected. Call it when the policy or the known
   * ledgers have changed, since those documents may now be valid.
   */
  retryRejected(): void
}

/** The full membership service. Consumers should depend on the narrowest of the interfaces that it extends. */
export interface Members extends MemberReader, LocalMember, DocumentGossip, Pick<Runner, 'events' | 'stop'> {
  revoked(node: NodeId): void
  /** Marks a node as left if its status is `failed`, `overdue` or `left`. `prune` also removes it from the list. */
  dismiss(node: NodeId, prune: boolean): void
  gossip(message: Uint8Array): GossipVerdict
  /** Handles a health report that a neighbour has passed on as a delta. */
  gossipDelta(message: Uint8Array, from: NodeId): GossipVerdict
}

export interface MembersInit extends VerifierInit, RunnerInit {
  readonly store: Pick<Stores, 'peers' | 'devices' | 'documents'>
  readonly profile: Profile
  readonly epoch: number
  readonly record: SelfRecord
  readonly random: Random
  readonly heads?: HeadCarrier
  /** Whether every member supports delta-encoded gossip. */
  takesDeltas(): boolean
  onEvent(event: MemberEvent, member: MemberSnapshot): void
  /**
   * Called with a verified, stored document. `before` is true if it was loaded from disk at startup. If the promise
   * rejects, the call is retried.
   */
  onDocument(document: Uint8Array, before: boolean): Promise<void>
}

/**
 * The rate limit on each member's gossiped records and health reports, which reach every node. Excess messages are
 * dropped, and anti-entropy later fetches the newest state.
 */
const GOSSIP_RATE = { perSecond: 5, burst: 50, authors: 4_096 }
/**
 * The minimum interval between log messages about a duplicate identity. Two daemons with the same key keep refuting
 * each other's records for as long as both run, which would flood the log.
 */
const DUPLICATE_LOG_INTERVAL_MS = 60_000
/** Delay before retrying a document that could not be stored or applied. */
const STORE_RETRY_MS = 10_000

/** Runs the membership state machine on the network: verifies its inputs and performs its effects. */
export async function createMembers(init: MembersInit): Promise<Members> {
  const { network, trust, store, now, exactNow, log } = init
  let own = init.record
  const duplicates = createDuplicateReporter(now, log)

  const { open, verify } = createVerifier(init, (document, reason) => {
    const need = upgradeNeededFor(trust.demand(), own.group, document, reason)
    if (need) reportUpgrade(need)
  })
  const withinRateLimit = createAuthorRateLimiter(GOSSIP_RATE)

  const changeRecord = (change: Partial<SelfRecord>): void => {
    const next = changedRecord(own, change)
    if (change.tags !== undefined) assertHostTags(change.tags)
    // Validate the new record first. If it were too large or had tags that the invite forbids, peers would reject it,
    // and this node could no longer refute suspicions.
    if (change.tags !== undefined || change.needsUpgrade !== undefined || change.network !== undefined) {
      const record = { ...next, node: network.self, epoch: init.epoch, seq: 1, presence: 'here' as const }
      openRecord(trust.demand(), trust.sign(RECORD, record).bytes, now())
    }
    own = next
    input({ type: 'record', change })
  }
  const reportUpgrade = createUpgradeReporter(needsUpgrade => changeRecord({ needsUpgrade }), log)

  const peers = await store.peers.load()
  const devices = await openSavedDevices(init, open, () => machine.devices())
  const expectsPeersUntil = exactNow() + (peers.length > 0 ? RECONNECT_MS : 0)
  const machine: Membership = createMembership({
    self: network.self,
    profile: init.profile,
    random: init.random,
    epoch: init.epoch,
    record: own,
    now: exactNow(),
    leadMs: () => leadMs(now),
    sign: fittingSigner(trust.sign, addresses =>
      log.warn(
        { addresses },
        "cannot advertise all of this host's addresses: its tags take up too much of its member record; remove or shorten some tags",
      ),
    ),
    open,
    peers,
  })

  function gossip(message: Uint8Array): GossipVerdict {
    let item: VerifiedStatement
    try {
      item = verify(...decodeGossip(message))
    } catch (error) {
      return verdictOf(error)
    }
    const author =
      item.kind === 'document' ? undefined : 'node' in item.statement.body ? item.statement.body.node : undefined
    const news = machine.news(item)
    // Count only new statements against a member's rate limit, so that replays of its old ones cannot use it up.
    if (news && author !== undefined && !withinRateLimit(author, now())) return 'ignore'
    input({ type: 'gossip', heard: item })
    return news ? 'accept' : 'ignore'
  }
  const fetch = (peer: NodeId, node: NodeId): void => input({ type: 'missed', peer, node })
  const deltas = createReportDeltas({
    network,
    machine,
    heads: init.heads,
    takesDeltas: init.takesDeltas,
    gossip,
    fetch,
  })

  const runner: Runner = runOnNetwork(machine, init, effect => {
    switch (effect.type) {
      case 'publish':
        return deltas.publish(effect.message, effect.nextReportOf)
      case 'peers':
        store.peers.save(effect.peers).catch(error => log.error({ err: error }, 'failed to save peer addresses'))
        return
      case 'duplicateIdentity':
        duplicates.report(effect.addresses)
        return
      case 'event':
        trust.remember(effect.member.id)
        if (effect.member.class === 'intermittent') devices.changed()
        init.onEvent(effect.event, effect.member)
        return
      case 'document':
        void applyDocument(init, effect.bytes, false, runner.signal)
        return
      default:
        return effect satisfies never
    }
  })
  const { input } = runner

  const stored = await store.documents.load()
  await mapInTurns(stored, bytes => machine.step(exactNow(), { type: 'document', bytes }))
  for (const document of stored) {
    await yieldIfBusy()
    void applyDocument(init, document, true, runner.signal)
  }
  await yieldIfBusy()
  input({ type: 'restore', statements: devices.restored, validForMs: devices.validForMs })
  // Catch up on address changes and links from before membership started, because those events were dropped.
  if (!isDeepStrictEqual(own.addresses, network.addresses())) changeRecord({ addresses: [...network.addresses()] })
  for (const peer of network.links()) input({ type: 'linkUp', peer })
  input({ type: 'wake', late: 0 })

  return {
    members: () => machine.members(),
    find: node => machine.member(node),
    changes: () => machine.changes(),
    certificateOf: node => machine.record(node)?.body.certificate,
    links: () => machine.links(),
    firstSync() {
      if (machine.hasSynced(exactNow())) return 'done'
      return machine.links().length > 0 || exactNow() < expectsPeersUntil ? 'pending' : 'alone'
    },
    fetch,
    refresh() {
      if (isMetered(own)) input({ type: 'refresh' })
    },
    knows: node => machine.knows(node),
    isRestored: node => machine.isRestored(node),
    stats: () => machine.stats(),
    duplicate: duplicates.last,
    join: (addresses, peer) => input({ type: 'join', addresses, peer }),
    changeRecord,
    record: () => own,
    setHealthReport: healthReport => input({ type: 'health-report', healthReport }),
    async addDocument(document) {
      if (!machine.hasRoomFor(document))
        throw new FleetError(
          'refused',
          'cannot store the signed document: the fleet has reached its limit for this kind of document (20,000 documents or 64 MiB); each group needs such documents, so create a new fleet for any additional groups',
        )
      await store.documents.add(documentId(document), document)
      input({ type: 'document', bytes: document })
    },
    dropDocument(document) {
      const id = documentId(document)
      input({ type: 'forget', id })
      store.documents
        .remove(id)
        .catch(error => log.warn({ err: error }, 'failed to delete a signed fleet document from disk'))
    },
    retryRejected: () => input({ type: 'policy' }),
    revoked: node => input({ type: 'revoked', node }),
    dismiss: (node, prune) => input({ type: 'dismiss', node, prune }),
    async leave() {
      input({ type: 'leave' })
      await new Promise(resolve => setTimeout(resolve, LEAVE_GRACE_MS))
    },
    stop() {
      runner.stop()
      deltas.stop()
      devices.stop()
    },
    events: runner.events,
    gossip,
    gossipDelta: deltas.receive,
  }
}

/**
 * Stores and applies a document, retrying until that succeeds, because peers will not offer the document again. Without
 * retries, a full disk could make this node miss a revocation.
 */
async function applyDocument(
  init: MembersInit,
  document: Uint8Array,
  before: boolean,
  signal: AbortSignal,
): Promise<void> {
  const { store, log } = init
  for (;;) {
    try {
      if (!before) await store.documents.add(documentId(document), document)
      return await init.onDocument(document, before)
    } catch (error) {
      if (signal.aborted) return
      log.error(
        { err: error },
        'failed to store or apply a signed fleet document, so it is not in effect yet; retrying in 10s',
      )
      await pause(STORE_RETRY_MS, signal)
    }
  }
}

function createDuplicateReporter(now: () => Millis, log: Logger) {
  let last: DuplicateIdentity | null = null
  let loggedAt = Number.NEGATIVE_INFINITY
  return {
    last: (): DuplicateIdentity | null => last,
    report(addresses: readonly Address[] | undefined): void {
      last = { at: now(), addresses: addresses ?? last?.addresses ?? [] }
      if (last.at - loggedAt < DUPLICATE_LOG_INTERVAL_MS) return
      loggedAt = last.at
      log.error(
        { event: 'twin', addresses: last.addresses },
        'duplicate node identity: another daemon uses this node key, so the data directory was copied; run "fleetctl doctor"',
      )
    },
  }
}
