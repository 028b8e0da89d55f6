import { documentId, type Millis, millis } from '../protocol/index.ts'
import { type Components, createComponents } from './components.ts'
import { createInputHandler } from './inputs.ts'
import { brokenInvariants } from './invariants.ts'
import { snapshotDevices } from './state/devices.ts'
import { viewOf } from './state/members.ts'
import { isNews } from './state/statements.ts'
import type { Membership, MembershipEffect, MembershipInit, MembershipInput } from './state/types.ts'
import { isSuspected } from './sync/responder.ts'

/**
 * Creates the membership state machine (docs/internals/membership.md). It keeps a table of signed statements that
 * merges like a set, and probes the nodes that the overlay assigns to it. Every member's status is derived from the
 * table, so no node ever declares another failed.
 * If `like` is given, the new machine starts as a copy of it, which lets the simulator start a converged fleet. The two
 * machines must share a node index.
 */
export function createMembership(init: MembershipInit, like?: Membership): Membership {
  const { self, profile } = init
  let askedToWake: number = init.now
  let armedAt: number | undefined
  let watched: { readonly version: number; readonly at: number } | undefined
  const components = createComponents(init, like && componentsOf.get(like), () => {
    watched = undefined
  })
  const { output, table, overlay, localNode, author, sync, revoked, directAt } = components
  const { detector, relays, timers, tracker, awareness, absence, coordinates } = components
  const { book, redial, neighbours, version } = components.neighbourhood
  const handle = createInputHandler(components)

  /** Handles the end of a pause of this process. Members are not suspected for being silent during the pause. */
  const resume = (now: Millis, paused: number): void => {
    detector.forget(now)
    timers.postpone(now, paused + profile.probeInterval)
    absence.paused(now, paused)
  }
  /**
   * Returns the earliest wake time of the detector, the indirect probes and the sync scheduler. A gossip input can make
   * that time earlier only by changing the overlay or failing a member, so other gossip reuses the cached result.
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
        Math.min(
          watchedAt(input),
          redial.nextAt(),
          tracker.nextAt(),
          localNode.nextAt(),
          book.nextAt(),
          components.strays.nextAt(),
        ),
      ),
    )

  const arm = (now: Millis, input: MembershipInput, effects: MembershipEffect[]): MembershipEffect[] => {
    askedToWake = nextWake(now, input)
    if (askedToWake !== armedAt) {
      armedAt = askedToWake
      effects.push({ type: 'wakeAt', at: millis(askedToWake) })
    }
    return effects
  }

  author.publishOwn(init.now)

  const machine: Membership = {
    step(now, input) {
      const effects = output.begin(now)
      if (input.type === 'heard' || input.type === 'frame' || input.type === 'linkUp') directAt.set(input.peer, now)
      if (now - askedToWake > 2 * profile.probeInterval) resume(now, now - askedToWake)
      else if (input.type === 'heard' && !isSuspected(tracker.members.get(input.peer))) {
        // Fast path: all traffic from a peer produces a `heard` input, which changes no status if the peer is not a
        // suspect.
        tracker.heard(now, input.peer)
        // The wake timer may have been set only to detect an overdue heartbeat. If the last heartbeat that it was
        // waiting for has just arrived, move the timer later.
        const isPostponed = now < askedToWake && watched?.at === askedToWake && detector.nextAt() > askedToWake
        return isPostponed ? arm(now, input, effects) : effects
      }
      if (input.type === 'wake') armedAt = undefined
      handle(now, input)
      author.publishOwn(now)
      tracker.wake(now)
      return arm(now, input, effects)
    },
    members: () => [...tracker.members.values()].filter(member => !member.reaped).map(viewOf),
    member(node) {
      const member = tracker.members.get(node)
      return member === undefined || member.reaped ? undefined : viewOf(member)
    },
    changes: () => table.changes.take() ?? [...tracker.members.values()].map(({ id }) => id),
    status(node) {
      const member = tracker.members.get(node)
      return member?.reaped === false ? member.status : undefined
    },
    record: node => table.entries.get(node)?.record,
    healthReport: node => table.entries.get(node)?.healthReport,
    devices: () => snapshotDevices(tracker.members, tracker.devicesValidForMs()),
    isRestored: node => tracker.isRestored(node) && !redial.linked(node),
    links: () => [...redial.links().keys()],
    hasSynced: sync.hasSynced,
    neighbours: () => [...neighbours()],
    news: item => isNews(table, revoked, item),
    hasRoomFor: document => table.documents.has(documentId(document)) || table.hasRoomFor(document),
    knows: node => tracker.members.has(node) || book.of(node).length > 0,
    stats() {
      const { countListed } = tracker.members
      const alive = countListed('alive') + countListed('suspect')
      const count = { alive, failed: countListed('failed'), left: countListed('left') }
      const { documents, documentBytes } = table.stats()
      return { healthScore: awareness.score, ...count, documents, documentBytes, coordinateResets: coordinates.resets }
    },
    invariants: () => brokenInvariants({ self, leaving: localNode.leaving, table, tracker, overlay, revoked }),
  }
  componentsOf.set(machine, components)
  return machine
}

/** Maps each machine to its components, so that `createMembership` can copy the machine passed as `like`. */
const componentsOf = new WeakMap<Membership, Components>()
