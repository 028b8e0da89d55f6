import { type Digest, documentId, type Millis, type NodeId, type Random } from '../../protocol/index.ts'
import { type Bucket, createBucket } from '../bucket.ts'
import type { Profile } from '../profiles.ts'
import { type Frame, type Item, MAX_WANTED } from '../state/frames.ts'
import { isOutdated, subjectOf } from '../state/heard.ts'
import type { Table } from '../state/table.ts'
import type { Heard, MembershipInit } from '../state/types.ts'
import { answerDigests, answerParts, createPuller, itemFrames, lackedBy, offerFor } from './anti-entropy.ts'

/** News that a sync brought is gossiped on when it is this little; more of it travels by syncs of its own. */
const FEW = 16
/** How soon neighbours are compared with after a sync brought much news: between one and two of these. Milliseconds. */
const EAGER = 400
/** So much news within EAGER is turmoil: two tables differ by all that is on its way then, and a comparison would list it for nothing. */
const TURMOIL = 128
/** Documents that were not believed are not asked for again for so long; what they hang on may come. Milliseconds. */
const DECLINED_FOR = 5 * 60_000
const FORGOTTEN_FOR = 24 * 3_600_000
const MAX_DECLINED = 4_096
/** Digests of one neighbour that are answered: it says one when the link is made, one every 30 s, and some when much is new. */
const DIGESTS = { perSecond: 4, burst: 16 }
const NEVER = Number.POSITIVE_INFINITY

export type SyncFrame = Extract<Frame, { type: 'digest' | 'parts' | 'keys' | 'offer' | 'want' | 'items' }>

/** Keeps this node's table level with its neighbours': whom it compares with when, and what it asks them for. */
export interface Syncing {
  /** Tells a peer what we hold, for it to answer with what differs: at once, or in turmoil when that is over, after a third of `unwantedGrace` at the latest. */
  compare(now: Millis, peer: NodeId): void
  /** So many statements were news. */
  learned(now: Millis, count: number): void
  frame(now: Millis, peer: NodeId, frame: SyncFrame): void
  /** A document that is done with: nobody is asked for it for a day. */
  forget(now: Millis, document: Digest): void
  /** What is to be believed has changed: whoever sent what was not is asked for it again, and soon. */
  reconsider(now: Millis): void
  /** Compares with somebody very soon, or when the turmoil is over. */
  hurry(now: Millis): void
  drop(peer: NodeId): void
  wake(now: Millis): void
  nextAt(): number
}

export interface SyncingInit {
  readonly self: NodeId
  readonly table: Table
  readonly profile: Profile
  readonly random: Random
  readonly start: Millis
  readonly revoked: ReadonlySet<NodeId>
  readonly open: MembershipInit['open']
  readonly links: () => ReadonlyMap<NodeId, unknown>
  send(peer: NodeId, frame: Frame): void
  /** The same, but it counts as nothing said. */
  sendAside(peer: NodeId, frame: Frame): void
  publish(kind: Item[0], bytes: Uint8Array): void
  /** Whether a member is kept only so that what others still say of it is no news. */
  isReaped(node: NodeId): boolean
  /** Merges what is believed; `onNews` is told the index of each that was news. */
  take(now: Millis, items: readonly Heard[], onNews: (index: number) => void): void
}

export function createSyncing(init: SyncingInit): Syncing {
  const { self, table, profile, random, revoked, send } = init
  const puller = createPuller()
  /** Documents not to ask anybody for until then. */
  const forgotten = new Map<string, number>()
  /** And those not to ask one peer for, who sent what was not to be believed under that name. */
  const declined = new Map<string, number>()
  const digestsOf = new Map<NodeId, Bucket>()
  let roundAt: number = init.start + random.int(profile.syncInterval)
  /** Comparisons that wait for calm: with these peers; with all but who brought much news, unless several did; with anybody. */
  const owed = { at: NEVER, latest: NEVER, peers: new Set<NodeId>(), sources: new Set<NodeId>(), anybody: false }
  const lately = { since: 0, news: 0, calmAt: 0 }

  const sendDigests = (peer: NodeId): void => init.sendAside(peer, { type: 'digest', digests: table.digests() })
  const learned = (now: Millis, count: number): void => {
    if (now - lately.since > EAGER) {
      lately.since = now
      lately.news = 0
    }
    lately.news += count
    if (lately.news >= TURMOIL) lately.calmAt = now + 2 * EAGER
  }
  const isCatchingUp = (): boolean => puller.backlog() > MAX_WANTED
  const isCalm = (now: Millis): boolean => now >= lately.calmAt && !isCatchingUp()
  const owe = (now: Millis, wait: number): void => {
    owed.at = Math.min(owed.at, now + wait)
    // Any member can keep up turmoil, and a link that the overlay does not want may be the only one between two fleets.
    owed.latest = Math.min(owed.latest, now + profile.unwantedGrace / 3)
  }
  const compare = (now: Millis, peer: NodeId): void => {
    if (isCalm(now)) return sendDigests(peer)
    owed.peers.add(peer)
    owe(now, EAGER)
  }
  const hurry = (now: Millis): void => {
    if (!owed.anybody) owe(now, random.int(EAGER))
    owed.anybody = true
  }
  const compareOwed = (): void => {
    const { peers, sources } = owed
    const links = [...init.links().keys()]
    const anybody = owed.anybody ? random.pick(links) : undefined
    for (const peer of links)
      if (peer === anybody || peers.has(peer) || sources.size > (sources.has(peer) ? 1 : 0)) sendDigests(peer)
    owed.at = NEVER
    owed.latest = NEVER
    owed.anybody = false
    peers.clear()
    sources.clear()
  }
  const putOff = (documents: Map<string, number>, id: string, until: number): void => {
    documents.set(id, until)
    if (documents.size > MAX_DECLINED) documents.delete(documents.keys().next().value!)
  }
  const isDeclined = (now: Millis, peer: NodeId, id: Digest): boolean =>
    (forgotten.get(id) ?? 0) > now || (declined.get(`${peer} ${id}`) ?? 0) > now
  /** A digest is three hundred bytes that can be answered with all that there is to know. Nobody of ours says it so often. */
  const mayCompare = (now: Millis, peer: NodeId): boolean => {
    const bucket = digestsOf.get(peer) ?? createBucket(DIGESTS.perSecond, DIGESTS.burst)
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
  }
  const takeItems = (now: Millis, peer: NodeId, items: readonly Item[]): void => {
    const believed: Heard[] = []
    const raw: Item[] = []
    for (const item of items) {
      const heard = init.open(...item)
      if (heard !== undefined) {
        believed.push(heard)
        raw.push(item)
      } else if (item[0] === 'document') putOff(declined, `${peer} ${documentId(item[1])}`, now + DECLINED_FOR)
    }
    const news: number[] = []
    init.take(now, believed, index => news.push(index))
    learned(now, news.length)
    // Who has been gone for so long that some have forgotten it already must not come back to them, one word of it at a time.
    const isOver = (heard: Heard): boolean => {
      const subject = subjectOf(heard)
      return subject !== undefined && init.isReaped(subject)
    }
    const fresh = news.filter(index => !isOver(believed[index]!)).map(index => raw[index]!)
    // Who still doubts a version of ours that we have replaced has missed what we said since.
    const { record } = table.entries.get(self)!
    if (believed.some(heard => isOutdated(record, heard)))
      send(peer, { type: 'items', items: [['record', record.bytes]], last: false })
    // What was news here may be news to those behind us.
    if (fresh.length <= FEW) for (const item of fresh) init.publish(...item)
    else {
      owe(now, EAGER + random.int(EAGER))
      owed.sources.add(peer)
    }
  }

  return {
    compare,
    learned,
    hurry,
    forget: (now, document) => putOff(forgotten, document, now + FORGOTTEN_FOR),
    reconsider(now) {
      declined.clear()
      hurry(now)
    },
    drop(peer) {
      puller.drop(peer)
      digestsOf.delete(peer)
    },
    frame(now, peer, frame) {
      switch (frame.type) {
        case 'digest': {
          const isFirst = !digestsOf.has(peer)
          if (!mayCompare(now, peer)) return
          // It would list all that is coming from another already. Only once on a link: anybody can offer much and send nothing.
          if (isFirst && isCatchingUp()) return compare(now, peer)
          for (const answer of answerDigests(table, frame.digests)) send(peer, answer)
          return
        }
        case 'parts':
          if (mayCompare(now, peer)) for (const answer of answerParts(table, frame)) send(peer, answer)
          return
        case 'keys': {
          pull(now, peer, frame)
          const offer = offerFor(table, frame)
          if (offer !== undefined) send(peer, offer)
          return
        }
        case 'offer':
          return pull(now, peer, frame)
        case 'want':
          for (const answer of itemFrames(table, frame)) send(peer, answer)
          return
        case 'items': {
          takeItems(now, peer, frame.items)
          const want = frame.last ? puller.answered(now, peer) : undefined
          if (want !== undefined) send(peer, want)
          return
        }
        default:
          return frame satisfies never
      }
    },
    wake(now) {
      // A pull that broke off is taken up again, with whomever.
      if (puller.missed(now)) hurry(now)
      if (now >= roundAt) {
        roundAt = now + profile.syncInterval / 2 + random.int(profile.syncInterval)
        hurry(now)
      }
      if (now < owed.at) return
      if (isCalm(now) || now >= owed.latest) compareOwed()
      else owed.at = now + EAGER
    },
    nextAt: () => Math.min(roundAt, owed.at, puller.nextAt()),
  }
}
