import type { Millis, NodeId } from '../protocol/index.ts'
import { type Coordinates, createCoordinates, isPlaced, rttBetween } from './coordinates/vivaldi.ts'
import { type Absence, createAbsence } from './detector/absence.ts'
import { type Awareness, createAwareness } from './detector/awareness.ts'
import { createDetector, type Detector } from './detector/detector.ts'
import { createIndirectProbes, type IndirectProbes } from './detector/indirect-probes.ts'
import { createStatusTracker, type StatusTracker } from './detector/member-status.ts'
import { createSuspicionTimers, type SuspicionTimers } from './detector/suspect-to-failed.ts'
import type { DetectorActions, DetectorTraffic } from './detector/types.ts'
import { createOutput, type Output } from './output.ts'
import { createNeighbourhood, type Neighbourhood } from './overlay/neighbourhood.ts'
import { createOverlay, type Overlay } from './overlay/overlay.ts'
import { createStrays, type Strays } from './overlay/strays.ts'
import { createNodeIndex } from './state/node-index.ts'
import { createTable, type MembershipTable } from './state/table.ts'
import type { MembershipInit } from './state/types.ts'
import { type Author, createAuthor } from './sync/author.ts'
import { createLocalNode, type LocalNode } from './sync/local-node.ts'
import { createMerger, type Merger } from './sync/merge.ts'
import { createResponder, type Responder } from './sync/responder.ts'
import { createSyncScheduler, type SyncScheduler } from './sync/scheduler.ts'

/** The components of one membership state machine. */
export interface Components {
  readonly self: NodeId
  readonly output: Output
  readonly table: MembershipTable
  readonly overlay: Overlay
  readonly neighbourhood: Neighbourhood
  readonly strays: Strays
  readonly localNode: LocalNode
  readonly author: Author
  readonly merger: Merger
  readonly sync: SyncScheduler
  readonly responder: Responder
  readonly detector: Detector
  readonly relays: IndirectProbes
  readonly timers: SuspicionTimers
  readonly tracker: StatusTracker
  readonly awareness: Awareness
  readonly absence: Absence
  readonly coordinates: Coordinates
  readonly revoked: Set<NodeId>
  /** When each link last received anything. */
  readonly directAt: Map<NodeId, Millis>
}

/**
 * Creates and connects the components. If `like` is given, its members are copied. Calls `onFailed` when a member
 * fails.
 */
export function createComponents(init: MembershipInit, like: Components | undefined, onFailed: () => void): Components {
  const { self, profile, random } = init
  const nodeIndex = init.nodeIndex ?? createNodeIndex()
  const table = createTable(nodeIndex)
  if (like !== undefined) table.copy(like.table)
  const unlisted = init.peers.filter(([node]) => node !== self && table.entries.get(node) === undefined)
  const overlay = createOverlay(self, nodeIndex, like?.overlay)
  const awareness = createAwareness()
  const { leadMs = () => 0 } = init
  const failedAt = (row: number): Millis | undefined => tracker.members.failedAt(row)
  const timers = createSuspicionTimers(profile, overlay, awareness, nodeIndex, failedAt, leadMs)
  const localNode = createLocalNode(init, () => table.entries.size)
  const output = createOutput(init.now)
  const { emit, send, publish } = output
  const neighbourhood = createNeighbourhood(init, { nodeIndex, table, overlay, localNode, output, strays: unlisted })
  const { book, redial, topology, addressesOf } = neighbourhood
  const directAt = new Map<NodeId, Millis>()
  const relays = createIndirectProbes(profile)
  const coordinates = createCoordinates(random)
  const revoked = new Set<NodeId>()

  const sync = createSyncScheduler({
    self,
    table,
    profile,
    random,
    start: init.now,
    revoked,
    open: init.open,
    links: redial.links,
    metered: neighbourhood,
    send,
    sendAside: (peer, frame) => emit({ type: 'send', peer, frame }),
    publish,
    isReaped: node => tracker.members.get(node)?.reaped === true,
    take: (now, items, onNews) => void merger.take(now, items, onNews),
  })

  const tracker = createStatusTracker({
    self,
    nodeIndex,
    profile,
    table,
    overlay,
    timers,
    book,
    start: init.now,
    leadMs,
    notify: (event, member) => emit({ type: 'event', event, member }),
    failed(node) {
      // Disconnect, because any remaining connection to a failed member is dead but would look usable.
      emit({ type: 'disconnect', peer: node })
      // Sync with a neighbour soon, in case the member refuted the suspicion and gossip dropped the refutation.
      sync.syncSoon(output.now)
      onFailed()
    },
  })
  /** Copies this node's coordinate to its own member entry, and schedules gossip if the coordinate has moved enough. */
  const locate = (now: Millis): void => {
    const { own } = coordinates
    const me = tracker.members.get(self)
    if (me !== undefined) me.coordinate = isPlaced(own) ? own : undefined
    localNode.locate(now, own)
  }
  const traffic: DetectorTraffic = {
    linked: redial.linked,
    sentAt: node => output.sentAt.get(node),
    heardAt: node => tracker.members.get(node)?.heardAt,
    directAt: node => directAt.get(node),
    measurements: () => coordinates.observations,
    predictedRtt: theirs => rttBetween(coordinates.own, theirs),
  }
  const actions: DetectorActions = {
    sendHeartbeat: output.heartbeat,
    sendProbe: (node, serial) => send(node, { type: 'probe', serial }),
    askRelay: (relay, serial, subject) => send(relay, { type: 'relay', serial, subject }),
    tcpProbe: node =>
      emit({ type: 'tcpProbe', peer: node, addresses: addressesOf(node), timeout: profile.tcpProbeTimeout }),
    measured(now, node, rtt, theirs) {
      const member = tracker.members.get(node)
      if (member === undefined) return
      // Smoothed as in TCP (RFC 6298, alpha = 1/8).
      member.rtt = member.rtt === undefined ? rtt : member.rtt + (rtt - member.rtt) / 8
      if (isPlaced(theirs)) member.coordinate = theirs
      if (coordinates.observe(node, theirs, rtt)) locate(now)
    },
    suspect: (node, cause) => author.suspect(node, cause),
    deadLink: node => emit({ type: 'disconnect', peer: node }),
  }
  const detector = createDetector({ profile, awareness, random, topology, traffic, actions }, init.now)

  const merger: Merger = createMerger({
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
    duplicateIdentity: addresses => emit({ type: 'duplicateIdentity', addresses }),
    document: bytes => emit({ type: 'document', bytes }),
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
  const author = createAuthor(init, { table, overlay, localNode, tracker, timers, merger, output })

  if (like !== undefined) tracker.copy(like.tracker)
  const strays = createStrays(
    unlisted.map(([node]) => node),
    random,
    node => {
      // Mark a saved peer for redialling, unless it has since entered the member list, left or been revoked.
      if (book.has(node) && table.entries.get(node) === undefined) overlay.put(node, 'lost')
    },
  )
  strays.placeBatch()
  return {
    self,
    output,
    table,
    overlay,
    neighbourhood,
    strays,
    localNode,
    author,
    merger,
    sync,
    responder,
    detector,
    relays,
    timers,
    tracker,
    awareness,
    absence,
    coordinates,
    revoked,
    directAt,
  }
}
