import { setMaxListeners } from 'node:events'
import type { Logger } from 'pino'
import {
  createMembership,
  createTokenBucket,
  decodeFrame,
  decodeGossip,
  encodeFrame,
  type Frame,
  type GossipKind,
  type MemberEvent,
  type MemberSnapshot,
  type Membership,
  type MembershipEffect,
  type MembershipInput,
  type Profile,
  type SelfRecord,
  type SelfVitals,
  type VerifiedStatement,
} from '../../../membership/index.ts'
import {
  type Address,
  assertHostTags,
  documentId,
  FleetError,
  type Millis,
  NeedsUpgradeError,
  type NodeId,
  nodeSigner,
  openDismissal,
  openRecord,
  openSuspicion,
  openVitals,
  type Plan,
  type Random,
  RECORD,
  type Statement,
  toFleetError,
} from '../../../protocol/index.ts'
import { leadMs } from '../../base/clock.ts'
import type { Stores } from '../../base/state/index.ts'
import { pause } from '../../base/time-limit.ts'
import { DialError, type GossipVerdict, type Network, type NetworkEvents } from '../../network/index.ts'
import { createAuthorRateLimiter, verdictOf } from '../incoming.ts'
import type { Trust } from '../trust/index.ts'
import { checkDocument } from './documents.ts'
import { fittingSigner } from './fitting-signer.ts'
import { watchLoopDelay } from './loop-delay.ts'
import { createUpgradeReporter, upgradeNeededFor } from './needs-upgrade.ts'

const LEAVE_GRACE_MS = 500

/** Another daemon that uses this node's key: when it was last heard, and the addresses in its record. */
export interface DuplicateIdentity {
  readonly at: Millis
  readonly addresses: readonly Address[]
}

/** Read-only view of the fleet's members. */
export interface MemberReader {
  members(): readonly MemberSnapshot[]
  find(node: NodeId): MemberSnapshot | undefined
  certificateOf(node: NodeId): Uint8Array | undefined
  links(): readonly NodeId[]
  knows(node: NodeId): boolean
  stats(): ReturnType<Membership['stats']>
}

/** This node as a member: what it publishes about itself, and joining and leaving. */
export interface LocalMember {
  record(): SelfRecord
  changeRecord(change: Partial<SelfRecord>): void
  setVitals(vitals: SelfVitals): void
  /** Null unless a duplicate of this node's identity was detected in this run. */
  twin(): DuplicateIdentity | null
  join(addresses: readonly Address[], peer?: NodeId): void
  /** Announces a graceful leave. Resolves once the neighbours have had time to receive it. */
  leave(): Promise<void>
}

/** Replicates operators' documents to every member. */
export interface DocumentGossip {
  /** Stores and gossips a document. Resolves once it is on disk. Throws `refused` if there is no room. */
  addDocument(document: Uint8Array): Promise<void>
  /** Deletes a document on this node only, and stops requesting it from peers. */
  dropDocument(document: Uint8Array): void
  /** Requests rejected documents again. Call it when the policy or the known ledgers have changed. */
  retryRejected(): void
}

/** The running membership. Consumers should take the narrowest of its roles. */
export interface Members extends MemberReader, LocalMember, DocumentGossip {
  revoked(node: NodeId): void
  /** Marks a failed, overdue or left node as left, and with `prune` unlists it. Ignored for any other node. */
  dismiss(node: NodeId, prune: boolean): void
  stop(): void
  /** Handlers for network events. */
  readonly events: Pick<NetworkEvents, 'linkUp' | 'linkDown' | 'frame' | 'heard' | 'discovered'>
  gossip(message: Uint8Array): GossipVerdict
}

export interface MembersInit {
  readonly network: Network
  readonly trust: Trust
  readonly store: Pick<Stores, 'peers' | 'documents'>
  readonly profile: Profile
  readonly epoch: number
  readonly record: SelfRecord
  readonly now: () => Millis
  /** The same clock with sub-millisecond precision, for round-trip times. */
  readonly exactNow: () => Millis
  readonly random: Random
  readonly log: Logger
  /** Whether a ledger is known to follow this plan. */
  isGoneBy(plan: Statement<Plan>): boolean
  onEvent(event: MemberEvent, member: MemberSnapshot): void
  /**
   * Called with a verified, stored document. `before`: it was loaded from disk at startup. A rejection causes a retry.
   */
  onDocument(document: Uint8Array, before: boolean): Promise<void>
  /**
   * Called for a malformed or unauthorized document from a peer. It is not stored, so the same one may arrive
   * repeatedly.
   */
  onRefused(document: Uint8Array, reason: FleetError): void
}

/**
 * Rate limit on one member's gossiped records and health reports, which reach every node. Of the excess, anti-entropy
 * fetches only the newest.
 */
const GOSSIP_RATE = { perSecond: 5, burst: 50, authors: 4_096 }
/** Rate limit on log lines about refused documents. */
const REFUSAL_LOG_RATE = { rate: 1, burst: 10 }

/** Minimum interval for logging a duplicate identity: the two daemons outbid each other for as long as both run. */
const DUPLICATE_LOG_INTERVAL_MS = 60_000
/** Delay before retrying a document that could not be stored or applied. */
const STORE_RETRY_MS = 10_000

/** Runs the membership machine on the network: verifies its inputs and performs its effects. */
export async function createMembers(init: MembersInit): Promise<Members> {
  const { network, trust, store, now, exactNow, log } = init
  const stopping = new AbortController()
  setMaxListeners(0, stopping.signal) // one listener per dial in flight
  let timer: NodeJS.Timeout | undefined
  let dueAt = exactNow()
  const loop = watchLoopDelay()
  let own = init.record
  let twin: DuplicateIdentity | null = null
  let duplicateLoggedAt = Number.NEGATIVE_INFINITY

  const open = (kind: GossipKind, bytes: Uint8Array): VerifiedStatement | undefined => {
    try {
      return verified(kind, bytes)
    } catch (error) {
      log.debug({ kind, reason: toFleetError(error).message }, 'dropped a statement that failed verification')
      return undefined
    }
  }
  const verified = (kind: GossipKind, bytes: Uint8Array): VerifiedStatement => {
    const authority = trust.demand()
    switch (kind) {
      case 'record':
        return { kind, statement: openRecord(authority, bytes, now()) }
      case 'vitals':
        return { kind, statement: openVitals(authority, bytes) }
      case 'suspicion': {
        const statement = openSuspicion(authority, bytes)
        return { kind, statement, observer: nodeSigner(statement) }
      }
      case 'dismissal':
        return { kind, statement: openDismissal(authority, bytes, now()) }
      case 'document':
        try {
          checkDocument(authority, bytes, init.isGoneBy)
        } catch (error) {
          const reason = toFleetError(error)
          logRefused(reason)
          const need = reason instanceof NeedsUpgradeError && upgradeNeededFor(authority, own.group, bytes, reason)
          if (need) reportUpgrade(need)
          if (reason.code === 'unauthorized' || reason.code === 'corrupt') init.onRefused(bytes, reason)
          throw error
        }
        return { kind, bytes }
      default:
        return kind satisfies never
    }
  }

  const withinRateLimit = createAuthorRateLimiter(GOSSIP_RATE)
  /** Unauthorized documents are worth logging, but their sender must not be able to flood the log. */
  const refusals = createTokenBucket(REFUSAL_LOG_RATE.rate, REFUSAL_LOG_RATE.burst)
  const logRefused = (error: FleetError): void => {
    const { code, message } = error
    if ((code === 'unauthorized' || error instanceof NeedsUpgradeError) && refusals.take(now(), 1))
      log.warn({ event: 'document-refused', reason: message }, `refused: ${message}`)
  }

  const changeRecord = (change: Partial<SelfRecord>): void => {
    const next = { ...own, ...change }
    if (change.tags !== undefined) assertHostTags(change.tags)
    // Validate first: peers reject an oversized record or tags that the invite forbids, and this node could then no
    // longer refute.
    if (change.tags !== undefined || change.needsUpgrade !== undefined) {
      const record = { ...next, node: network.self, epoch: init.epoch, seq: 1, presence: 'here' as const }
      openRecord(trust.demand(), trust.sign(RECORD, record).bytes, now())
    }
    own = next
    input({ type: 'record', change })
  }
  const reportUpgrade = createUpgradeReporter(needsUpgrade => changeRecord({ needsUpgrade }), log)

  const machine = createMembership({
    self: network.self,
    profile: init.profile,
    random: init.random,
    epoch: init.epoch,
    record: own,
    now: exactNow(),
    leadMs: () => leadMs(now),
    sign: fittingSigner(trust.sign, addresses =>
      log.warn({ addresses }, "this host's tags leave no room to advertise all its addresses; remove or shorten some"),
    ),
    open,
    peers: await store.peers.load(),
  })

  let steps = 0
  /** The step that last set the timer. */
  let wokenBy = 0
  const input = (next: MembershipInput): void => {
    if (stopping.signal.aborted) return
    steps += 1
    const step = steps
    for (const effect of machine.step(exactNow(), next)) perform(effect, step)
  }

  const takeFrame = (peer: NodeId, bytes: Uint8Array): void => {
    let frame: Frame
    try {
      frame = decodeFrame(bytes)
    } catch (error) {
      log.warn({ peer }, `disconnecting peer ${peer} after an invalid frame: ${toFleetError(error).message}`)
      return network.disconnect(peer)
    }
    input({ type: 'frame', peer, frame })
  }

  const perform = (effect: MembershipEffect, step: number): void => {
    switch (effect.type) {
      case 'wakeAt':
        // An effect can trigger a nested step, whose wake time is newer than this one.
        if (step < wokenBy) return
        wokenBy = step
        if (timer !== undefined && effect.at === dueAt) return
        clearTimeout(timer)
        dueAt = effect.at
        timer = setTimeout(
          () => {
            timer = undefined
            input({ type: 'wake', late: loop.worst() })
          },
          Math.max(0, Math.ceil(effect.at - exactNow())),
        )
        return
      case 'send':
        network.send(effect.peer, encodeFrame(effect.frame))
        return
      case 'heartbeat':
        network.heartbeat(effect.peer)
        return
      case 'publish':
        network.publish('members', effect.message)
        return
      case 'connect':
        network.connect(effect.peer, effect.addresses, stopping.signal).then(
          peer => input({ type: 'linkUp', peer }),
          error => {
            if (stopping.signal.aborted) return
            const failure = error instanceof DialError ? error.failure : 'unreachable'
            log.debug(
              { peer: effect.peer, addresses: effect.addresses, failure },
              `failed to connect to peer: ${(error as Error).message}`,
            )
            input({
              type: 'dialFailed',
              peer: effect.peer,
              addresses: effect.addresses,
              refused: failure === 'refused',
            })
          },
        )
        return
      case 'tcpProbe':
        network
          .tcpProbe(effect.addresses, effect.timeout)
          .then(answer => input({ type: 'tcpProbed', peer: effect.peer, answer }))
        return
      case 'release':
        network.release(effect.peer)
        return
      case 'disconnect':
        network.disconnect(effect.peer)
        return
      case 'peers':
        store.peers.save(effect.peers).catch(error => log.error({ err: error }, 'failed to save peer addresses'))
        return
      case 'duplicateIdentity':
        twin = { at: now(), addresses: effect.addresses ?? twin?.addresses ?? [] }
        if (twin.at - duplicateLoggedAt < DUPLICATE_LOG_INTERVAL_MS) return
        duplicateLoggedAt = twin.at
        log.error(
          { event: 'twin', addresses: twin.addresses },
          'duplicate node identity: another daemon uses this node key, so the data directory was copied; run "fleetctl doctor"',
        )
        return
      case 'event':
        trust.remember(effect.member.id)
        init.onEvent(effect.event, effect.member)
        return
      case 'document':
        void take(effect.bytes, false)
        return
      default:
        return effect satisfies never
    }
  }
  const keep = (document: Uint8Array): Promise<void> => store.documents.add(documentId(document), document)
  /**
   * Stores and applies a document, retrying until that succeeds. Peers will not offer it again, and a revocation must
   * not be lost to a full disk.
   */
  const take = async (document: Uint8Array, before: boolean): Promise<void> => {
    for (;;) {
      try {
        if (!before) await keep(document)
        return await init.onDocument(document, before)
      } catch (error) {
        if (stopping.signal.aborted) return
        log.error({ err: error }, 'failed to store or apply a document, so it is not in effect yet; retrying in 10s')
        await pause(STORE_RETRY_MS, stopping.signal)
      }
    }
  }

  for (const document of await store.documents.load()) {
    machine.step(exactNow(), { type: 'document', bytes: document })
    void take(document, true)
  }
  input({ type: 'wake', late: 0 })

  return {
    members: () => machine.members(),
    find: node => machine.member(node),
    certificateOf: node => machine.record(node)?.body.certificate,
    links: () => machine.links(),
    knows: node => machine.knows(node),
    stats: () => machine.stats(),
    twin: () => twin,
    join: (addresses, peer) => input({ type: 'join', addresses, peer }),
    changeRecord,
    record: () => own,
    setVitals: vitals => input({ type: 'vitals', vitals }),
    async addDocument(document) {
      if (!machine.hasRoomFor(document))
        throw new FleetError(
          'refused',
          'cannot store the signed document: the fleet holds 20,000 or 64 MiB of its class, which is the limit; use a new fleet for further groups',
        )
      await keep(document)
      input({ type: 'document', bytes: document })
    },
    dropDocument(document) {
      const id = documentId(document)
      input({ type: 'forget', id })
      store.documents.remove(id).catch(error => log.warn({ err: error }, 'failed to delete a stored document'))
    },
    retryRejected: () => input({ type: 'policy' }),
    revoked: node => input({ type: 'revoked', node }),
    dismiss: (node, prune) => input({ type: 'dismiss', node, prune }),
    async leave() {
      input({ type: 'leave' })
      await new Promise(resolve => setTimeout(resolve, LEAVE_GRACE_MS))
    },
    stop() {
      stopping.abort()
      clearTimeout(timer)
      loop.stop()
    },
    events: {
      linkUp: peer => input({ type: 'linkUp', peer }),
      linkDown: peer => input({ type: 'linkDown', peer }),
      frame: takeFrame,
      heard: peer => input({ type: 'heard', peer }),
      discovered: (peer, addresses) => input({ type: 'join', addresses, peer }),
    },
    gossip(message) {
      let item: VerifiedStatement
      try {
        item = verified(...decodeGossip(message))
      } catch (error) {
        return verdictOf(error)
      }
      const author =
        item.kind === 'document' ? undefined : 'node' in item.statement.body ? item.statement.body.node : undefined
      const news = machine.news(item)
      // Charge only new statements, so that replaying a member's old ones cannot use up its rate limit.
      if (news && author !== undefined && !withinRateLimit(author, now())) return 'ignore'
      input({ type: 'gossip', heard: item })
      return news ? 'accept' : 'ignore'
    },
  }
}
