import {
  type Address,
  DISMISSAL,
  documentId,
  type Millis,
  millis,
  type NodeId,
  SUSPICION,
  type Suspicion,
} from '../protocol/index.ts'
import { createCoordinates, isPlaced } from './coordinates/vivaldi.ts'
import { createAbsence } from './detector/absence.ts'
import { createAwareness } from './detector/awareness.ts'
import { createDetector } from './detector/detector.ts'
import { createRelays } from './detector/indirect-probes.ts'
import { createRoster, type Roster } from './detector/roster.ts'
import { createJudge } from './detector/suspicion-timers.ts'
import { brokenInvariants } from './invariants.ts'
import { createAddressBook } from './overlay/address-book.ts'
import { createOverlay, type Overlay } from './overlay/overlay.ts'
import { createRedial } from './overlay/redial.ts'
import { strength } from './state/evidence.ts'
import { encodeGossip, type Frame, type GossipKind, type Item } from './state/frames.ts'
import { isNews } from './state/heard.ts'
import { viewOf } from './state/members.ts'
import { createAtlas } from './state/node-index.ts'
import { createTable, type Table } from './state/table.ts'
import type { Effect, Input, Membership, MembershipInit } from './state/types.ts'
import { createAnswering, isDoubted } from './sync/answering.ts'
import { createVoice } from './sync/local-node.ts'
import { createHearing } from './sync/merge.ts'
import { createSyncing } from './sync/syncing.ts'

/**
 * Who is in the fleet and who is alive, as one machine without clock or socket (DESIGN §5, docs/membership.md). It keeps a
 * table of signed statements that merges like a set, probes the nodes that the overlay assigns to it, and derives
 * every member's status from what it holds: nobody declares another one failed. With `like` it begins with all that another
 * machine, of the same atlas, holds: so do simulated fleets that are of one mind from the start.
 */
export function createMembership(init: MembershipInit, like?: Membership): Membership {
  const { self, profile, random } = init
  const atlas = init.atlas ?? createAtlas()
  const table = createTable(atlas)
  const others = like === undefined ? undefined : parts.get(like)
  if (others !== undefined) table.copy(others.table)
  /** Known from an earlier life, and not among the members. */
  const strays = init.peers.filter(([node]) => node !== self && table.entries.get(node) === undefined)
  const overlay = createOverlay(self, atlas, others?.overlay)
  const awareness = createAwareness()
  const judge = createJudge(profile, overlay, awareness, atlas, slot => roster.members.failedAt(slot))
  const voice = createVoice(init)
  const book = createAddressBook(
    strays,
    init.peers.some(([node]) => node !== self),
    {
      count: () => table.entries.size,
      peers: () =>
        [...table.entries.values()]
          .filter(({ node, record }) => node !== self && record.body.presence === 'here')
          .map(({ node, record }) => atlas.derived(record, record, () => [node, record.body.addresses] as const)),
    },
  )
  const relays = createRelays(profile)
  const coordinates = createCoordinates(random)
  const revoked = new Set<NodeId>()
  let effects: Effect[] = []
  let stepNow = init.now
  let askedToWake: number = init.now
  let armedAt: number | undefined
  /** Counts what changes whom we want besides the overlay itself. */
  let turn = 0

  const saidAt = new Map<NodeId, Millis>()
  /** When something last came over each link. */
  const directAt = new Map<NodeId, Millis>()
  const send = (peer: NodeId, frame: Frame): void => {
    saidAt.set(peer, stepNow)
    effects.push({ type: 'send', peer, frame })
  }
  const publish = (kind: GossipKind, bytes: Uint8Array): void =>
    void effects.push({ type: 'publish', message: encodeGossip(kind, bytes) })

  // ---- the parts ----

  const syncing = createSyncing({
    self,
    table,
    profile,
    random,
    start: init.now,
    revoked,
    open: init.open,
    links: () => redial.links(),
    send,
    sendAside: (peer, frame) => effects.push({ type: 'send', peer, frame }),
    publish,
    isReaped: node => roster.members.get(node)?.reaped === true,
    take: (now, items, onNews) => void take(now, items, onNews),
  })

  const version = (): number => overlay.version + turn
  const whenChanged = <T>(compute: () => T): (() => T) => {
    let known: { version: number; value: T } | undefined
    return () => {
      if (known?.version !== version()) known = { version: version(), value: compute() }
      return known.value
    }
  }
  const attached = (): boolean => voice.record.class === 'intermittent'
  const isIntermittent = (node: NodeId): boolean => table.entries.get(node)?.record.body.class === 'intermittent'
  const neighbours = whenChanged(
    (): ReadonlySet<NodeId> => new Set(voice.leaving ? [] : attached() ? overlay.attachments() : overlay.neighbours()),
  )
  const subjects = whenChanged((): readonly NodeId[] => (voice.leaving || attached() ? [] : overlay.successors()))
  const observers = whenChanged((): readonly NodeId[] => (voice.leaving || attached() ? [] : overlay.predecessors()))
  const lost = (): readonly NodeId[] => {
    if (voice.leaving) return []
    if (!attached()) return overlay.lostNearby()
    // No ring neighbours would call it: cut off, it calls whoever it ever knew.
    return cutOff() ? book.nodes() : []
  }
  const cutOff = (): boolean => {
    if (!attached()) return redial.links().size === 0
    for (const peer of redial.links().keys()) if (overlay.has(peer)) return false
    return true
  }

  const addressesOf = (node: NodeId): readonly Address[] =>
    table.entries.get(node)?.record.body.addresses ?? book.of(node)

  const redial = createRedial(
    {
      self,
      profile,
      random,
      wanted: neighbours,
      lost,
      version,
      addressesOf,
      keep: node => !attached() && isIntermittent(node),
      cutOff,
      connect: (peer, addresses) => effects.push({ type: 'connect', peer, addresses }),
      release: peer => effects.push({ type: 'release', peer }),
    },
    init.now,
  )
  const roster = createRoster({
    self,
    atlas,
    profile,
    table,
    overlay,
    judge,
    book,
    linked: redial.linked,
    start: init.now,
    notify: (event, member) => effects.push({ type: 'event', event, member }),
    failed(node) {
      // Whatever connection is left of it is dead, be it a link or not, and would look like one that works.
      effects.push({ type: 'disconnect', peer: node })
      // Gossip may have lost its refutation, and a neighbour may have it.
      syncing.hurry(stepNow)
      watched = undefined
    },
  })
  const detector = createDetector(
    {
      profile,
      awareness,
      random,
      members: () => overlay.size,
      subjects,
      attachments: () => (attached() && !voice.leaving ? [...neighbours()] : []),
      measurements: () => coordinates.observations,
      observers,
      saidAt: node => saidAt.get(node),
      sendBeat(node) {
        saidAt.set(node, stepNow)
        effects.push({ type: 'beat', peer: node })
      },
      heardAt: node => roster.members.get(node)?.heardAt,
      directAt: node => directAt.get(node),
      relays: subject => [...redial.links().keys()].filter(peer => peer !== subject && overlay.has(peer)),
      linked: redial.linked,
      sendProbe: (node, serial) => send(node, { type: 'probe', serial }),
      askRelay: (relay, serial, subject) => send(relay, { type: 'relay', serial, subject }),
      measured(now, node, rtt, theirs) {
        const member = roster.members.get(node)
        if (member === undefined) return
        // Smoothed as TCP does it (RFC 6298, alpha = 1/8).
        member.rtt = member.rtt === undefined ? rtt : member.rtt + (rtt - member.rtt) / 8
        if (isPlaced(theirs)) member.coordinate = theirs
        if (coordinates.observe(node, theirs, rtt)) locate(now)
      },
      knock: node =>
        effects.push({ type: 'knock', peer: node, addresses: addressesOf(node), timeout: profile.knockTimeout }),
      unheard: (node, evidence) => suspect(node, evidence),
      deadLink: node => effects.push({ type: 'disconnect', peer: node }),
    },
    init.now,
  )

  const { take } = createHearing({
    self,
    table,
    profile,
    voice,
    roster,
    overlay,
    awareness,
    revoked,
    addressesOf,
    place: (now, node, addresses, before) => {
      if (book.learn(now, node, addresses, before)) detector.moved(node)
      redial.retry(now, node)
    },
    twin: addresses => effects.push({ type: 'twin', addresses }),
    document: bytes => effects.push({ type: 'document', bytes }),
  })
  const absence = createAbsence(roster, init.now)
  const answering = createAnswering({
    self,
    roster,
    relays,
    detector,
    syncing,
    coordinates,
    absence,
    linked: redial.linked,
    send,
  })

  // ---- what is said ----

  const suspect = (node: NodeId, evidence: Suspicion['evidence']): void => {
    const member = roster.members.get(node)
    if (member === undefined || voice.leaving || !overlay.has(node)) return
    const { epoch, seq } = member.entry.record.body
    const known = member.entry.suspicions.get(self)?.body
    if (known?.epoch === epoch && known.seq === seq && strength(evidence) <= strength(known.evidence)) return
    if (judge.settled(stepNow, member, evidence)) return
    const statement = init.sign(SUSPICION, { subject: node, epoch, seq, evidence, since: millis(Math.floor(stepNow)) })
    if (take(stepNow, [{ kind: 'suspicion', statement, observer: self }]) > 0) publish('suspicion', statement.bytes)
  }

  const dismiss = (node: NodeId, prune: boolean): void => {
    const member = roster.members.get(node)
    if (member === undefined || !['failed', 'overdue', 'left'].includes(member.status)) return
    const { epoch, seq, presence } = member.entry.record.body
    const statement = init.sign(DISMISSAL, { subject: node, epoch, seq, presence, prune })
    if (take(stepNow, [{ kind: 'dismissal', statement }]) > 0) publish('dismissal', statement.bytes)
  }

  const speak = (now: Millis): void => {
    if (now < voice.nextAt()) return
    const { record, vitals } = voice.say(now)
    if (record !== undefined && table.mergeRecord(record)) {
      publish('record', record.bytes)
      roster.reflect(now, self, { record: true, vitals: false })
    }
    if (vitals !== undefined && table.mergeVitals(vitals)) publish('vitals', vitals.bytes)
  }

  /** This node's place has changed: seen here at once, and said when it is worth it. */
  const locate = (now: Millis): void => {
    const { own } = coordinates
    const me = roster.members.get(self)
    if (me !== undefined) me.coordinate = isPlaced(own) ? own : undefined
    voice.locate(now, own)
  }

  // ---- inputs ----

  const wake = (now: Millis): void => {
    if (!attached() || !cutOff()) absence.informed(now)
    detector.wake(now)
    redial.wake(now)
    for (const { asker, serial } of relays.expired(now)) send(asker, { type: 'relayed', serial, alive: false })
    syncing.wake(now)
    const peers = book.due(now)
    if (peers !== undefined) effects.push({ type: 'peers', peers })
  }
  /** Standing still, we heard nothing: it was us, not they, and nobody is judged by it. */
  const resume = (now: Millis, stoodStill: number): void => {
    detector.forget(now)
    judge.postpone(now, stoodStill + profile.probeInterval)
    absence.stoodStill(now, stoodStill)
  }
  /** It is alive, and others are its neighbours: on a LAN all see all, and would be connected to all. */
  const isElsewhere = (peer: NodeId): boolean =>
    !cutOff() && !neighbours().has(peer) && roster.members.get(peer)?.status === 'alive'
  const linksChanged = (wasCutOff: boolean): void => {
    if (wasCutOff !== cutOff()) turn += 1
  }

  const handle = (now: Millis, input: Input): void => {
    switch (input.type) {
      case 'wake':
        armedAt = undefined
        awareness.loopDelay(input.late)
        return wake(now)
      case 'linkUp': {
        if (revoked.has(input.peer)) return void effects.push({ type: 'disconnect', peer: input.peer })
        if (!isIntermittent(input.peer)) absence.met(now)
        const known = redial.linked(input.peer)
        const wasCutOff = cutOff()
        redial.linkUp(now, input.peer)
        roster.heard(now, input.peer)
        linksChanged(wasCutOff)
        if (!known) syncing.compare(now, input.peer)
        return answering.tellDoubted(now, input.peer)
      }
      case 'linkDown': {
        const wasCutOff = cutOff()
        saidAt.delete(input.peer)
        directAt.delete(input.peer)
        redial.linkDown(now, input.peer)
        syncing.drop(input.peer)
        return linksChanged(wasCutOff)
      }
      case 'dialFailed':
        redial.failed(now, input.peer, input.addresses)
        if (
          input.refused &&
          input.peer !== undefined &&
          redial.lostLately(now, input.peer) &&
          overlay.mayObserve(self, input.peer)
        )
          suspect(input.peer, 'refused')
        return
      case 'knocked':
        return detector.knocked(now, input.peer, input.answer)
      case 'frame':
        if (revoked.has(input.peer)) return
        roster.heard(now, input.peer)
        answering.frame(now, input.peer, input.frame)
        return answering.tellDoubted(now, input.peer)
      case 'heard':
        roster.heard(now, input.peer)
        return answering.tellDoubted(now, input.peer)
      case 'gossip':
        return syncing.learned(now, take(now, [input.heard]))
      case 'join':
        if (input.peer !== undefined && (input.peer === self || revoked.has(input.peer) || isElsewhere(input.peer)))
          return
        return redial.seek(now, input.peer, input.addresses)
      case 'record':
        turn += 1
        if (input.change.addresses !== undefined) redial.retryAll(now)
        return voice.change(now, input.change)
      case 'vitals':
        return voice.setVitals(now, input.vitals)
      case 'document':
        if (table.addDocument(documentId(input.bytes), input.bytes)) publish('document', input.bytes)
        return
      case 'forget':
        table.removeDocument(input.id)
        return syncing.forget(now, input.id)
      case 'policy':
        return syncing.reconsider(now)
      case 'revoked':
        // Of ourselves: it is for the others to act on.
        if (input.node === self) return
        revoked.add(input.node)
        roster.expel(now, input.node)
        // What it said of others is taken from it by nobody any more, so it must not count where it was heard before.
        for (const subject of table.dropSuspicionsBy(input.node))
          roster.reflect(now, subject, { record: false, vitals: false })
        if (redial.linked(input.node)) effects.push({ type: 'disconnect', peer: input.node })
        return
      case 'dismiss':
        return dismiss(input.node, input.prune)
      case 'leave': {
        turn += 1
        voice.leave(now)
        speak(now)
        // Gossip may need its heartbeat; the neighbours hear it at once.
        const goodbye: Item = ['record', table.entries.get(self)!.record.bytes]
        for (const peer of redial.links().keys()) send(peer, { type: 'items', items: [goodbye], last: false })
        return
      }
      default:
        return input satisfies never
    }
  }

  let watched: { readonly version: number; readonly at: number } | undefined
  /** Of the parts that gossip makes look sooner only by changing who there is to look at, or by a failure. */
  const watchedAt = (input: Input): number => {
    if (input.type !== 'gossip' || watched?.version !== version())
      watched = { version: version(), at: Math.min(detector.nextAt(), relays.nextAt(), syncing.nextAt()) }
    return watched.at
  }
  const nextWake = (now: Millis, input: Input): Millis =>
    millis(
      Math.max(now + 5, Math.min(watchedAt(input), redial.nextAt(), roster.nextAt(), voice.nextAt(), book.nextAt())),
    )

  if (others !== undefined) roster.copy(others.roster)
  for (const [node] of strays) overlay.put(node, 'lost')
  speak(init.now)

  const machine: Membership = {
    step(now, input) {
      effects = []
      stepNow = now
      if (input.type === 'heard' || input.type === 'frame' || input.type === 'linkUp') directAt.set(input.peer, now)
      if (now - askedToWake > 2 * profile.probeInterval) resume(now, now - askedToWake)
      else if (input.type === 'heard' && !isDoubted(roster.members.get(input.peer))) {
        // Every byte from a peer comes by here: nothing that needs a conclusion.
        roster.heard(now, input.peer)
        return effects
      }
      handle(now, input)
      speak(now)
      roster.wake(now)
      askedToWake = nextWake(now, input)
      if (askedToWake !== armedAt) {
        armedAt = askedToWake
        effects.push({ type: 'wakeAt', at: millis(askedToWake) })
      }
      return effects
    },
    members: () => [...roster.members.values()].filter(member => !member.reaped).map(viewOf),
    member(node) {
      const member = roster.members.get(node)
      return member === undefined || member.reaped ? undefined : viewOf(member)
    },
    status(node) {
      const member = roster.members.get(node)
      return member?.reaped === false ? member.status : undefined
    },
    record: node => table.entries.get(node)?.record,
    links: () => [...redial.links().keys()],
    neighbours: () => [...neighbours()],
    news: item => isNews(table, revoked, item),
    knows: node => roster.members.has(node) || book.of(node).length > 0,
    stats() {
      const count = { alive: 0, failed: 0, left: 0 }
      for (const { status, reaped } of roster.members.values()) {
        if (reaped) continue
        if (status === 'alive' || status === 'suspect') count.alive += 1
        else if (status === 'failed' || status === 'left') count[status] += 1
      }
      const { documents, documentBytes } = table.stats()
      return { healthScore: awareness.score, ...count, documents, documentBytes, coordinateResets: coordinates.resets }
    },
    invariants: () => brokenInvariants({ self, leaving: voice.leaving, table, roster, overlay, revoked }),
  }
  parts.set(machine, { table, roster, overlay })
  return machine
}

/** What a machine can be copied from. */
const parts = new WeakMap<Membership, { table: Table; roster: Roster; overlay: Overlay }>()
