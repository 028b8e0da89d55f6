import { type Address, DISMISSAL, documentId, type Millis, millis, type NodeId, SUSPICION } from '../protocol/index.ts'
import { createCoordinates, isPlaced } from './coordinates/vivaldi.ts'
import { createAbsence } from './detector/absence.ts'
import { createAwareness } from './detector/awareness.ts'
import {
  createDetector,
  type DetectorActions,
  type DetectorTopology,
  type DetectorTraffic,
} from './detector/detector.ts'
import { createIndirectProbes } from './detector/indirect-probes.ts'
import { createStatusTracker, type StatusTracker } from './detector/member-status.ts'
import { createSuspicionTimers } from './detector/suspect-to-failed.ts'
import { brokenInvariants } from './invariants.ts'
import { createAddressBook } from './overlay/address-book.ts'
import { createOverlay, type Overlay } from './overlay/overlay.ts'
import { createRedial } from './overlay/redial.ts'
import { encodeGossip, type Frame, type GossipKind, type Item } from './state/frames.ts'
import { viewOf } from './state/members.ts'
import { createNodeIndex } from './state/node-index.ts'
import { isNews } from './state/statements.ts'
import { type SuspicionCause, strength } from './state/suspicion-cause.ts'
import { createTable, type MembershipTable } from './state/table.ts'
import type { Membership, MembershipEffect, MembershipInit, MembershipInput } from './state/types.ts'
import { createLocalNode } from './sync/local-node.ts'
import { createMerger } from './sync/merge.ts'
import { createResponder, isSuspected } from './sync/responder.ts'
import { createSyncScheduler } from './sync/scheduler.ts'

/**
 * The membership state machine (docs/internals/membership.md). It keeps a table of signed statements that merges like a
 * set, probes the nodes that the overlay assigns to it, and derives every member's status from the table: no node
 * declares another failed. With `like` it starts as a copy of another machine that shares its node index, which lets
 * the simulator start a converged fleet.
 */
export function createMembership(init: MembershipInit, like?: Membership): Membership {
  const { self, profile, random } = init
  const nodeIndex = init.nodeIndex ?? createNodeIndex()
  const table = createTable(nodeIndex)
  const others = like === undefined ? undefined : parts.get(like)
  if (others !== undefined) table.copy(others.table)
  /** Peers remembered from an earlier run that are not in the table. */
  const strays = init.peers.filter(([node]) => node !== self && table.entries.get(node) === undefined)
  const overlay = createOverlay(self, nodeIndex, others?.overlay)
  const awareness = createAwareness()
  const { leadMs = () => 0 } = init
  const failedAt = (row: number): Millis | undefined => tracker.members.failedAt(row)
  const timers = createSuspicionTimers(profile, overlay, awareness, nodeIndex, failedAt, leadMs)
  const localNode = createLocalNode(init, () => table.entries.size)
  const book = createAddressBook(
    strays,
    init.peers.some(([node]) => node !== self),
    {
      count: () => table.entries.size,
      peers: () =>
        [...table.entries.values()]
          .filter(({ node, record }) => node !== self && record.body.presence === 'here')
          .map(({ node, record }) => nodeIndex.derived(record, record, () => [node, record.body.addresses] as const)),
    },
  )
  const relays = createIndirectProbes(profile)
  const coordinates = createCoordinates(random)
  const revoked = new Set<NodeId>()
  let effects: MembershipEffect[] = []
  let stepNow = init.now
  let askedToWake: number = init.now
  let armedAt: number | undefined
  /** Counts changes outside the overlay that affect which peers this node wants. */
  let localVersion = 0

  const sentAt = new Map<NodeId, Millis>()
  /** When each link last received anything. */
  const directAt = new Map<NodeId, Millis>()
  const send = (peer: NodeId, frame: Frame): void => {
    sentAt.set(peer, stepNow)
    effects.push({ type: 'send', peer, frame })
  }
  const publish = (kind: GossipKind, bytes: Uint8Array): void =>
    void effects.push({ type: 'publish', message: encodeGossip(kind, bytes) })

  // ---- components ----

  const sync = createSyncScheduler({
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
    isReaped: node => tracker.members.get(node)?.reaped === true,
    take: (now, items, onNews) => void take(now, items, onNews),
  })

  const version = (): number => overlay.version + localVersion
  const whenChanged = <T>(compute: () => T): (() => T) => {
    let known: { version: number; value: T } | undefined
    return () => {
      if (known?.version !== version()) known = { version: version(), value: compute() }
      return known.value
    }
  }
  const attached = (): boolean => localNode.record.class === 'intermittent'
  const isIntermittent = (node: NodeId): boolean => table.entries.get(node)?.record.body.class === 'intermittent'
  const neighbours = whenChanged(
    (): ReadonlySet<NodeId> =>
      new Set(localNode.leaving ? [] : attached() ? overlay.attachments() : overlay.neighbours()),
  )
  const subjects = whenChanged((): readonly NodeId[] => (localNode.leaving || attached() ? [] : overlay.successors()))
  const observers = whenChanged((): readonly NodeId[] =>
    localNode.leaving || attached() ? [] : overlay.predecessors(),
  )
  const lost = (): readonly NodeId[] => {
    if (localNode.leaving) return []
    if (!attached()) return overlay.lostNearby()
    // An intermittent node has no ring neighbours to redial it, so when cut off it dials every known address.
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
  const tracker = createStatusTracker({
    self,
    nodeIndex,
    profile,
    table,
    overlay,
    timers,
    book,
    linked: redial.linked,
    start: init.now,
    leadMs,
    notify: (event, member) => effects.push({ type: 'event', event, member }),
    failed(node) {
      // Any remaining connection to a failed member is dead but would look usable.
      effects.push({ type: 'disconnect', peer: node })
      // Gossip may have dropped its refutation, which a neighbour may have.
      sync.syncSoon(stepNow)
      watched = undefined
    },
  })
  const topology: DetectorTopology = {
    size: () => overlay.size,
    subjects,
    observers,
    attachments: () => (attached() && !localNode.leaving ? [...neighbours()] : []),
    relays: subject => [...redial.links().keys()].filter(peer => peer !== subject && overlay.has(peer)),
  }
  const traffic: DetectorTraffic = {
    linked: redial.linked,
    sentAt: node => sentAt.get(node),
    heardAt: node => tracker.members.get(node)?.heardAt,
    directAt: node => directAt.get(node),
    measurements: () => coordinates.observations,
  }
  const actions: DetectorActions = {
    sendHeartbeat(node) {
      sentAt.set(node, stepNow)
      effects.push({ type: 'heartbeat', peer: node })
    },
    sendProbe: (node, serial) => send(node, { type: 'probe', serial }),
    askRelay: (relay, serial, subject) => send(relay, { type: 'relay', serial, subject }),
    tcpProbe: node =>
      effects.push({ type: 'tcpProbe', peer: node, addresses: addressesOf(node), timeout: profile.tcpProbeTimeout }),
    measured(now, node, rtt, theirs) {
      const member = tracker.members.get(node)
      if (member === undefined) return
      // Smoothed as in TCP (RFC 6298, alpha = 1/8).
      member.rtt = member.rtt === undefined ? rtt : member.rtt + (rtt - member.rtt) / 8
      if (isPlaced(theirs)) member.coordinate = theirs
      if (coordinates.observe(node, theirs, rtt)) locate(now)
    },
    suspect: (node, cause) => suspect(node, cause),
    deadLink: node => effects.push({ type: 'disconnect', peer: node }),
  }
  const detector = createDetector({ profile, awareness, random, topology, traffic, actions }, init.now)

  const { take } = createMerger({
    self,
    table,
    profile,
    localNode,
    tracker,
    overlay,
    awareness,
    revoked,
    addressesOf,
    place: (now, node, addresses, before) => {
      if (book.learn(now, node, addresses, before)) detector.moved(node)
      redial.retry(now, node)
    },
    twin: addresses => effects.push({ type: 'duplicateIdentity', addresses }),
    document: bytes => effects.push({ type: 'document', bytes }),
  })
  const absence = createAbsence(tracker, init.now)
  const responder = createResponder({
    self,
    tracker,
    relays,
    detector,
    sync,
    coordinates,
    absence,
    linked: redial.linked,
    send,
  })

  // ---- statements that this node signs ----

  const suspect = (node: NodeId, cause: SuspicionCause): void => {
    const member = tracker.members.get(node)
    if (member === undefined || localNode.leaving || !overlay.has(node)) return
    const { epoch, seq } = member.entry.record.body
    const known = member.entry.suspicions.get(self)?.body
    if (known?.epoch === epoch && known.seq === seq && strength(cause) <= strength(known.evidence)) return
    if (timers.isConfirmed(stepNow, member, cause)) return
    const statement = init.sign(SUSPICION, {
      subject: node,
      epoch,
      seq,
      evidence: cause,
      since: millis(Math.floor(stepNow - leadMs())),
    })
    if (take(stepNow, [{ kind: 'suspicion', statement, observer: self }]) > 0) publish('suspicion', statement.bytes)
  }

  const dismiss = (node: NodeId, prune: boolean): void => {
    const member = tracker.members.get(node)
    if (member === undefined || !['failed', 'overdue', 'left'].includes(member.status)) return
    const { epoch, seq, presence } = member.entry.record.body
    const statement = init.sign(DISMISSAL, { subject: node, epoch, seq, presence, prune })
    if (take(stepNow, [{ kind: 'dismissal', statement }]) > 0) publish('dismissal', statement.bytes)
  }

  const publishOwn = (now: Millis): void => {
    if (now < localNode.nextAt()) return
    const { record, vitals } = localNode.signDue(now)
    if (record !== undefined && table.mergeRecord(record)) {
      publish('record', record.bytes)
      tracker.reflect(now, self, { record: true, vitals: false })
    }
    if (vitals !== undefined && table.mergeVitals(vitals)) publish('vitals', vitals.bytes)
  }

  /** Applies a change of this node's coordinate locally, and schedules it for gossip if it moved enough. */
  const locate = (now: Millis): void => {
    const { own } = coordinates
    const me = tracker.members.get(self)
    if (me !== undefined) me.coordinate = isPlaced(own) ? own : undefined
    localNode.locate(now, own)
  }

  // ---- inputs ----

  const wake = (now: Millis): void => {
    if (!attached() || !cutOff()) absence.informed(now)
    detector.wake(now)
    redial.wake(now)
    for (const { asker, serial } of relays.expired(now)) send(asker, { type: 'relayed', serial, alive: false })
    sync.wake(now)
    const peers = book.due(now)
    if (peers !== undefined) effects.push({ type: 'peers', peers })
  }
  /** Handles a pause of this process. The silence was local, so it must not count against any member. */
  const resume = (now: Millis, paused: number): void => {
    detector.forget(now)
    timers.postpone(now, paused + profile.probeInterval)
    absence.paused(now, paused)
  }
  /**
   * The peer is alive and not a neighbour. mDNS finds every node on a LAN; dialling them all would make a full mesh.
   */
  const isElsewhere = (peer: NodeId): boolean =>
    !cutOff() && !neighbours().has(peer) && tracker.members.get(peer)?.status === 'alive'
  const linksChanged = (wasCutOff: boolean): void => {
    if (wasCutOff !== cutOff()) localVersion += 1
  }

  const handle = (now: Millis, input: MembershipInput): void => {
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
        tracker.heard(now, input.peer)
        linksChanged(wasCutOff)
        if (!known) sync.compare(now, input.peer)
        return responder.notifySuspect(now, input.peer)
      }
      case 'linkDown': {
        const wasCutOff = cutOff()
        sentAt.delete(input.peer)
        directAt.delete(input.peer)
        redial.linkDown(now, input.peer)
        sync.drop(input.peer)
        return linksChanged(wasCutOff)
      }
      case 'dialFailed':
        redial.failed(now, input.peer, input.addresses)
        if (
          input.refused &&
          input.peer !== undefined &&
          redial.brokeRecently(now, input.peer) &&
          overlay.mayObserve(self, input.peer)
        )
          suspect(input.peer, 'refused')
        return
      case 'tcpProbed':
        return detector.tcpProbed(now, input.peer, input.answer)
      case 'frame':
        if (revoked.has(input.peer)) return
        tracker.heard(now, input.peer)
        responder.frame(now, input.peer, input.frame)
        return responder.notifySuspect(now, input.peer)
      case 'heard':
        tracker.heard(now, input.peer)
        return responder.notifySuspect(now, input.peer)
      case 'gossip':
        return sync.learned(now, take(now, [input.heard]))
      case 'join':
        if (input.peer !== undefined && (input.peer === self || revoked.has(input.peer) || isElsewhere(input.peer)))
          return
        return redial.seek(now, input.peer, input.addresses)
      case 'record':
        localVersion += 1
        if (input.change.addresses !== undefined) redial.retryAll(now)
        return localNode.change(now, input.change)
      case 'vitals':
        return localNode.setVitals(now, input.vitals)
      case 'document':
        if (table.addDocument(documentId(input.bytes), input.bytes)) publish('document', input.bytes)
        return
      case 'forget':
        table.removeDocument(input.id)
        return sync.forget(now, input.id)
      case 'policy':
        return sync.reconsider(now)
      case 'revoked':
        // This node's own revocation is enforced by the other members.
        if (input.node === self) return
        revoked.add(input.node)
        tracker.expel(now, input.node)
        // Members no longer accept a revoked node's suspicions, so drop the ones already held too.
        for (const subject of table.dropSuspicionsBy(input.node))
          tracker.reflect(now, subject, { record: false, vitals: false })
        if (redial.linked(input.node)) effects.push({ type: 'disconnect', peer: input.node })
        return
      case 'dismiss':
        return dismiss(input.node, input.prune)
      case 'leave': {
        localVersion += 1
        localNode.leave(now)
        publishOwn(now)
        // Gossip may wait for its next heartbeat, so also send the leave record directly to the neighbours.
        const goodbye: Item = ['record', table.entries.get(self)!.record.bytes]
        for (const peer of redial.links().keys()) send(peer, { type: 'items', items: [goodbye], last: false })
        return
      }
      default:
        return input satisfies never
    }
  }

  let watched: { readonly version: number; readonly at: number } | undefined
  /**
   * The next wake of the detector, the indirect probes and the sync scheduler. Cached across gossip inputs, which can
   * bring it forward only by changing the overlay or failing a member.
   */
  const watchedAt = (input: MembershipInput): number => {
    if (input.type !== 'gossip' || watched?.version !== version())
      watched = { version: version(), at: Math.min(detector.nextAt(), relays.nextAt(), sync.nextAt()) }
    return watched.at
  }
  const nextWake = (now: Millis, input: MembershipInput): Millis =>
    millis(
      Math.max(
        now + 5,
        Math.min(watchedAt(input), redial.nextAt(), tracker.nextAt(), localNode.nextAt(), book.nextAt()),
      ),
    )

  if (others !== undefined) tracker.copy(others.tracker)
  for (const [node] of strays) overlay.put(node, 'lost')
  publishOwn(init.now)

  const machine: Membership = {
    step(now, input) {
      effects = []
      stepNow = now
      if (input.type === 'heard' || input.type === 'frame' || input.type === 'linkUp') directAt.set(input.peer, now)
      if (now - askedToWake > 2 * profile.probeInterval) resume(now, now - askedToWake)
      else if (input.type === 'heard' && !isSuspected(tracker.members.get(input.peer))) {
        // Fast path: all traffic from a peer lands here, and changes no status.
        tracker.heard(now, input.peer)
        return effects
      }
      handle(now, input)
      publishOwn(now)
      tracker.wake(now)
      askedToWake = nextWake(now, input)
      if (askedToWake !== armedAt) {
        armedAt = askedToWake
        effects.push({ type: 'wakeAt', at: millis(askedToWake) })
      }
      return effects
    },
    members: () => [...tracker.members.values()].filter(member => !member.reaped).map(viewOf),
    member(node) {
      const member = tracker.members.get(node)
      return member === undefined || member.reaped ? undefined : viewOf(member)
    },
    status(node) {
      const member = tracker.members.get(node)
      return member?.reaped === false ? member.status : undefined
    },
    record: node => table.entries.get(node)?.record,
    links: () => [...redial.links().keys()],
    neighbours: () => [...neighbours()],
    news: item => isNews(table, revoked, item),
    hasRoomFor: document => table.documents.has(documentId(document)) || table.hasRoomFor(document),
    knows: node => tracker.members.has(node) || book.of(node).length > 0,
    stats() {
      const count = { alive: 0, failed: 0, left: 0 }
      for (const { status, reaped } of tracker.members.values()) {
        if (reaped) continue
        if (status === 'alive' || status === 'suspect') count.alive += 1
        else if (status === 'failed' || status === 'left') count[status] += 1
      }
      const { documents, documentBytes } = table.stats()
      return { healthScore: awareness.score, ...count, documents, documentBytes, coordinateResets: coordinates.resets }
    },
    invariants: () => brokenInvariants({ self, leaving: localNode.leaving, table, tracker, overlay, revoked }),
  }
  parts.set(machine, { table, tracker, overlay })
  return machine
}

/** The internals of each machine, for `like`. */
const parts = new WeakMap<Membership, { table: MembershipTable; tracker: StatusTracker; overlay: Overlay }>()
