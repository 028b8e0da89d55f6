import { type Digest, documentId, type Millis, type NodeId, type Random } from '../../protocol/index.ts'
import { type MeteredLinks, meteredSyncMs } from '../metered.ts'
import type { Profile } from '../profiles.ts'
import { type Frame, type Item, MAX_WANTED } from '../state/frames.ts'
import { isOutdated, subjectOf } from '../state/statements.ts'
import type { MembershipTable } from '../state/table.ts'
import type { MembershipInit, VerifiedStatement } from '../state/types.ts'
import { createTokenBucket, type TokenBucket } from '../token-bucket.ts'
import { answerDigests, answerParts, createPuller, itemFrames, lackedBy, offersFor } from './anti-entropy.ts'

/** The maximum number of new statements from a sync that are gossiped on. A larger batch spreads by further syncs. */
const MAX_REGOSSIPED = 16
/** The base delay before syncing with other neighbours after a sync brings many statements. Jitter can double it. */
const EAGER_SYNC_MS = 400
/**
 * The number of new statements within EAGER_SYNC_MS that counts as a burst. Syncs are deferred during a burst, because
 * they would mostly fetch statements that are already on their way.
 */
const BURST_STATEMENTS = 128
/**
 * How long to wait before asking the same peer for a rejected document again. A retry can succeed if the document's
 * dependencies have arrived in the meantime.
 */
const DECLINED_MS = 5 * 60_000
const FORGOTTEN_MS = 24 * 3_600_000
const MAX_DECLINED = 4_096
/**
 * The rate limit on one neighbour's sync requests (`digest` frames). An honest peer sends one when the link comes up,
 * one every 30 s, and one after a burst of gossip.
 */
const DIGEST_RATE = { perSecond: 4, burst: 16 }
/**
 * The time limit for the first sync. Without it, a hostile peer could stall the sync by offering many entries and never
 * sending them.
 */
const FIRST_SYNC_LIMIT_MS = 30_000
/** The time limit for a metered node's later syncs. A peer whose table is the same does not answer. */
const REFRESH_LIMIT_MS = 4_000
/** The number of syncs within the shortest timeout of a `silence` suspicion, while one is open. */
const SYNCS_PER_SUSPICION = 3
const NEVER = Number.POSITIVE_INFINITY

export type SyncFrame = Extract<Frame, { type: 'digest' | 'parts' | 'keys' | 'offer' | 'want' | 'items' }>

/** Schedules anti-entropy: which neighbour to sync with, when, and what to request from it. */
export interface SyncScheduler {
  /**
   * Starts a sync by sending a peer the digests of this node's member table. A burst of gossip delays this by up to a
   * third of `unwantedGrace`, the time for which an unneeded link stays open.
   */
  compare(now: Millis, peer: NodeId): void
  /** Counts new statements, to detect bursts. */
  learned(now: Millis, count: number): void
  frame(now: Millis, peer: NodeId, frame: SyncFrame): void
  /** Requests one member's statements from a neighbour, unless they have been requested already. */
  fetch(now: Millis, peer: NodeId, node: NodeId): void
  /** Stops requesting a superseded document for a day. */
  forget(now: Millis, document: Digest): void
  /** Schedules rejected documents to be requested again soon. Call it after a policy change. */
  reconsider(now: Millis): void
  /** Schedules a sync with a random neighbour soon. If a burst of gossip is arriving, the sync is deferred. */
  syncSoon(now: Millis): void
  /** Syncs if a suspicion from `since` is still open after a while, because gossip may have lost its refutation. */
  seekRefutation(now: Millis, since: number): void
  /** Makes a metered node sync over its metered link, at most once in a sync interval. Others ignore it. */
  refresh(now: Millis): void
  /**
   * Whether this node has compared its member table with a peer's since startup, and fetched the entries it lacked. On a
   * metered node, it is false again during each later comparison.
   */
  hasSynced(now: Millis): boolean
  drop(peer: NodeId): void
  wake(now: Millis): void
  nextAt(): number
}

export interface SyncSchedulerInit {
  readonly self: NodeId
  readonly table: MembershipTable
  readonly profile: Profile
  readonly random: Random
  readonly start: Millis
  readonly revoked: ReadonlySet<NodeId>
  readonly open: MembershipInit['open']
  readonly links: () => ReadonlyMap<NodeId, unknown>
  readonly metered: MeteredLinks
  send(peer: NodeId, frame: Frame): void
  /** Like `send`, but the frame does not count as a heartbeat. */
  sendAside(peer: NodeId, frame: Frame): void
  publish(kind: Item[0], bytes: Uint8Array, nextReportOf?: NodeId): void
  /** Whether a member has been reaped: it is unlisted, and kept only so that late gossip does not reintroduce it. */
  isReaped(node: NodeId): boolean
  /** Merges verified statements, and calls `onNews` with the index of each new one. */
  take(now: Millis, items: readonly VerifiedStatement[], onNews: (index: number) => void): void
}

type Publication = Parameters<SyncSchedulerInit['publish']>

export function createSyncScheduler(init: SyncSchedulerInit): SyncScheduler {
  const { self, table, profile, random, revoked, metered, send } = init
  const puller = createPuller()
  /** Maps each superseded document to the time until which it is not requested from any peer. */
  const forgotten = new Map<string, number>()
  /** When each document that failed verification may be requested from the same peer again, keyed by peer and id. */
  const declined = new Map<string, number>()
  const digestsOf = new Map<NodeId, TokenBucket>()
  let roundAt: number = init.start + random.int(profile.syncInterval)
  /**
   * The syncs that are waiting to run. `peers` are explicit targets, and `randomPeer` adds a random neighbour.
   * `sources` are peers that sent many new statements. Each source triggers a sync with all the other neighbours.
   */
  const deferred = { at: NEVER, latest: NEVER, peers: new Set<NodeId>(), sources: new Set<NodeId>(), randomPeer: false }
  const recent = { since: 0, news: 0, calmAt: 0 }
  /** For each peer, the new statements found so far in a frame that is being processed in pieces. */
  const freshInFrame = new Map<NodeId, Publication[]>()
  let syncedAt = NEVER
  let soughtAt = Number.NEGATIVE_INFINITY
  /** When this node, if it is metered, last compared its table, and whether it has reason to do so again. */
  const refreshed = { at: init.start as number, isWanted: false }

  const noteComparison = (now: Millis): void => {
    syncedAt = Math.min(syncedAt, puller.isDone() ? now : now + FIRST_SYNC_LIMIT_MS)
  }
  const refreshAt = (): number => {
    if (!metered.isSelfMetered()) return NEVER
    return refreshed.at + (refreshed.isWanted ? profile.syncInterval : meteredSyncMs(table.entries.size))
  }
  const sendDigests = (peer: NodeId): void => init.sendAside(peer, { type: 'digest', digests: table.digests() })
  const learned = (now: Millis, count: number): void => {
    if (now - recent.since > EAGER_SYNC_MS) {
      recent.since = now
      recent.news = 0
    }
    recent.news += count
    if (recent.news >= BURST_STATEMENTS) recent.calmAt = now + 2 * EAGER_SYNC_MS
  }
  const isCatchingUp = (): boolean => puller.backlog() > MAX_WANTED
  const isCalm = (now: Millis): boolean => now >= recent.calmAt && !isCatchingUp()
  const defer = (now: Millis, wait: number): void => {
    deferred.at = Math.min(deferred.at, now + wait)
    // Cap the delay, because any member can prolong a gossip burst. The sync must also run before the overlay closes a
    // link that it no longer needs, since that link may be the only one between two partitions.
    deferred.latest = Math.min(deferred.latest, now + profile.unwantedGrace / 3)
  }
  const compare = (now: Millis, peer: NodeId): void => {
    if (isCalm(now)) return sendDigests(peer)
    deferred.peers.add(peer)
    defer(now, EAGER_SYNC_MS)
  }
  const beginRound = (now: Millis): void => {
    if (!deferred.randomPeer) defer(now, random.int(EAGER_SYNC_MS))
    deferred.randomPeer = true
  }
  const syncSoon = (now: Millis): void => {
    beginRound(now)
    refreshed.isWanted = true
  }
  const refreshIfDue = (now: Millis): void => {
    if (now < refreshAt()) return
    Object.assign(refreshed, { at: now, isWanted: false })
    for (const peer of init.links().keys().filter(metered.isMeteredLink)) {
      syncedAt = Math.max(syncedAt, now + REFRESH_LIMIT_MS)
      compare(now, peer)
    }
  }
  const compareDeferred = (): void => {
    const { peers, sources } = deferred
    const links = [...init.links().keys()]
    const randomPeer = deferred.randomPeer ? random.pick(links.filter(peer => !metered.isMeteredLink(peer))) : undefined
    for (const peer of links)
      if (peer === randomPeer || peers.has(peer) || sources.size > (sources.has(peer) ? 1 : 0)) sendDigests(peer)
    deferred.at = NEVER
    deferred.latest = NEVER
    deferred.randomPeer = false
    peers.clear()
    sources.clear()
  }
  const putOff = (documents: Map<string, number>, id: string, until: number): void => {
    documents.set(id, until)
    if (documents.size > MAX_DECLINED) documents.delete(documents.keys().next().value!)
  }
  const isDeclined = (now: Millis, peer: NodeId, id: Digest): boolean =>
    (forgotten.get(id) ?? 0) > now || (declined.get(`${peer} ${id}`) ?? 0) > now
  /**
   * Rate-limits a peer's sync requests: a few hundred bytes of digests can make this node list its whole member table.
   */
  const mayCompare = (now: Millis, peer: NodeId): boolean => {
    const bucket = digestsOf.get(peer) ?? createTokenBucket(DIGEST_RATE.perSecond, DIGEST_RATE.burst)
    digestsOf.set(peer, bucket)
    return bucket.take(now, 1)
  }
  const pull = (now: Millis, peer: NodeId, theirs: Parameters<typeof lackedBy>[1]): void => {
    const lacked = lackedBy(table, theirs)
    const want = puller.ask(now, peer, {
      members: lacked.members.filter(node => !revoked.has(node)),
      documents: lacked.documents.filter(id => !isDeclined(now, peer, id)),
    })
    if (want !== undefined) send(peer, want)
    noteComparison(now)
  }
  const takeItems = (now: Millis, peer: NodeId, { items, continues }: Extract<Frame, { type: 'items' }>): void => {
    const verified: VerifiedStatement[] = []
    const raw: Publication[] = []
    for (const item of items) {
      const heard = init.open(...item)
      if (heard !== undefined) {
        verified.push(heard)
        raw.push([...item, authorIfNextReport(table, heard)])
      } else if (item[0] === 'document') putOff(declined, `${peer} ${documentId(item[1])}`, now + DECLINED_MS)
    }
    const news: number[] = []
    init.take(now, verified, index => news.push(index))
    learned(now, news.length)
    // Do not gossip about reaped members: that would reintroduce them to nodes that have already forgotten them.
    const isOver = (heard: VerifiedStatement): boolean => {
      const subject = subjectOf(heard)
      return subject !== undefined && init.isReaped(subject)
    }
    const fresh = freshInFrame.get(peer) ?? []
    freshInFrame.delete(peer)
    for (const index of news) if (!isOver(verified[index]!)) fresh.push(raw[index]!)
    // A peer that still suspects an old incarnation of this node has missed the refutation, so resend the record.
    const { record } = table.entries.get(self)!
    if (verified.some(heard => isOutdated(record, heard)))
      send(peer, { type: 'items', items: [['record', record.bytes]], last: false })
    if (continues) return void freshInFrame.set(peer, fresh)
    // A metered node would only send the statements back.
    if (metered.isSelfMetered() && init.links().size === 1) return
    // The other neighbours may lack the new statements too. Gossip the statements if there are only a few, and
    // otherwise schedule a sync.
    if (fresh.length <= MAX_REGOSSIPED) for (const item of fresh) init.publish(...item)
    else {
      defer(now, EAGER_SYNC_MS + random.int(EAGER_SYNC_MS))
      deferred.sources.add(peer)
    }
  }

  return {
    compare,
    learned,
    syncSoon,
    refresh(now) {
      refreshed.isWanted = true
      refreshIfDue(now)
    },
    seekRefutation(now, since) {
      const intervalMs = (profile.suspicionMult * profile.probeInterval) / SYNCS_PER_SUSPICION
      if (now - Math.max(since, soughtAt) < intervalMs) return
      soughtAt = now
      beginRound(now)
    },
    fetch(now, peer, node) {
      if (node === self || revoked.has(node) || !init.links().has(peer)) return
      const want = puller.ask(now, peer, { members: [node], documents: [] })
      if (want !== undefined) send(peer, want)
    },
    hasSynced: now => now >= syncedAt,
    forget: (now, document) => putOff(forgotten, document, now + FORGOTTEN_MS),
    reconsider(now) {
      declined.clear()
      syncSoon(now)
    },
    drop(peer) {
      puller.drop(peer)
      digestsOf.delete(peer)
      freshInFrame.delete(peer)
    },
    frame(now, peer, frame) {
      switch (frame.type) {
        case 'digest': {
          const isFirst = !digestsOf.has(peer)
          if (!mayCompare(now, peer)) return
          // Defer the comparison while this node is catching up, since the differences would be entries that another
          // peer is already sending. Defer only once per link, because a hostile peer could stall the catch-up by
          // offering many entries and never sending them.
          if (isFirst && isCatchingUp()) return compare(now, peer)
          const answers = answerDigests(table, frame.digests)
          for (const answer of answers) send(peer, answer)
          if (answers.length === 0) noteComparison(now)
          return
        }
        case 'parts':
          if (mayCompare(now, peer)) for (const answer of answerParts(table, frame)) send(peer, answer)
          return
        case 'keys': {
          pull(now, peer, frame)
          for (const offer of offersFor(table, frame)) send(peer, offer)
          return
        }
        case 'offer':
          return pull(now, peer, frame)
        case 'want':
          for (const answer of itemFrames(table, frame)) send(peer, answer)
          return
        case 'items': {
          takeItems(now, peer, frame)
          const want = frame.last ? puller.answered(now, peer) : undefined
          if (want !== undefined) send(peer, want)
          else if (frame.last && syncedAt !== NEVER) noteComparison(now)
          return
        }
        default:
          return frame satisfies never
      }
    },
    wake(now) {
      // If a request was abandoned, sync with a random neighbour to fetch what is still missing.
      if (puller.missed(now)) syncSoon(now)
      if (now >= roundAt) {
        roundAt = now + profile.syncInterval / 2 + random.int(profile.syncInterval)
        beginRound(now)
      }
      refreshIfDue(now)
      if (now < deferred.at) return
      if (isCalm(now) || now >= deferred.latest) compareDeferred()
      else deferred.at = now + EAGER_SYNC_MS
    },
    nextAt: () => Math.min(roundAt, refreshAt(), deferred.at, puller.nextAt()),
  }
}

/** If the statement is a health report that directly follows the one in the table, returns the node that signed it. */
function authorIfNextReport(table: MembershipTable, heard: VerifiedStatement): NodeId | undefined {
  if (heard.kind !== 'vitals') return undefined
  const { node, epoch, seq } = heard.statement.body
  const held = table.entries.get(node)?.healthReport?.body
  return held?.epoch === epoch && held.seq === seq - 1 ? node : undefined
}
