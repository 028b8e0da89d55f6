import { type Coordinate, type Millis, millis, type NodeId } from '../../protocol/index.ts'
import type { SuspicionCause, TcpProbeResult } from '../state/suspicion-cause.ts'
import { createAttachments } from './attachments.ts'
import { createRoundTrips } from './round-trips.ts'
import { createSilences, FRESH_INTERVALS } from './silences.ts'
import { createTcpProbes } from './tcp-probes.ts'
import type { DetectorInit } from './types.ts'

/**
 * Skip the heartbeat to a peer that monitors this node if any other frame was sent to that peer within this fraction of
 * a probe interval.
 */
const RECENTLY_SENT_INTERVALS = 0.1
/** How many times per probe interval the detector checks whether the members that it monitors have gone silent. */
const CHECKS_PER_INTERVAL = 32

interface Probe {
  readonly subject: NodeId
  readonly sentAt: Millis
  /** When to request indirect probes; undefined once they have been requested. */
  relayAt: Millis | undefined
  /** When the indirect probes time out. From then on, a failed TCP probe is evidence that the probed member is down. */
  readonly concludeAt: Millis
  readonly failAt: Millis
  /** The probe was started because a heartbeat from the probed member was overdue. */
  missed: boolean
  /** A TCP probe of the host was started. */
  tcpProbed: boolean
  /** The result of the TCP probe, if it failed. */
  tcp: Exclude<TcpProbeResult, 'open'> | undefined
  /** The peers asked for an indirect probe that have not answered yet. Answers from any other node are ignored. */
  readonly asked: Set<NodeId>
  /** True if the probe only measures the round-trip time, so that a timeout raises no suspicion. */
  readonly measureOnly: boolean
  /**
   * True once an indirect probe has reached the probed member, which is then not suspected or probed again before
   * `failAt`.
   */
  cleared: boolean
}

export interface Detector {
  wake(now: Millis): void
  nextAt(): Millis
  ack(now: Millis, serial: number, from: NodeId, coordinate: Coordinate): void
  /** Records the result of an indirect probe. Ignored if the sender was not asked or has already reported. */
  relayed(serial: number, from: NodeId, alive: boolean): void
  tcpProbed(now: Millis, subject: NodeId, answer: TcpProbeResult): void
  /** Discards a subject's TCP probe history. Call when the subject's addresses change. */
  moved(subject: NodeId): void
  /** This host's addresses changed, or its network came back. */
  networkChanged(): void
  /** Discards outstanding probes after this process was paused: their timeouts say nothing about the subjects. */
  forget(now: Millis): void
}

/** Upper bound of this node's own probe serials. Higher ones belong to indirect probes made for other nodes. */
export const MAX_SERIAL = 0x7fff_ffff

/**
 * SWIM's failure detector (Das et al., DSN 2002), applied to the overlay neighbours that this node monitors (its
 * subjects). Each silent subject is probed directly once per interval, and indirectly if it does not answer. Unlike in
 * SWIM, a TCP probe runs in parallel to distinguish a stalled process from a dead host. The detector only raises
 * suspicions; suspect-to-failed.ts decides when a suspect has failed.
 */
export function createDetector(init: DetectorInit, start: Millis): Detector {
  const { profile, awareness, random, topology, traffic, actions } = init
  const probes = new Map<number, Probe>()
  const fresh = (now: Millis, subject: NodeId): boolean =>
    now - (traffic.heardAt(subject) ?? 0) < FRESH_INTERVALS * profile.probeInterval
  const tcpProbes = createTcpProbes(init, fresh)
  const silences = createSilences(init)
  const attachments = createAttachments(init)
  const roundTrips = createRoundTrips(init)
  let serial = random.int(MAX_SERIAL)
  /**
   * Returns the start of the next round, aligned to a multiple of the probe interval. If the members' clocks agree, a
   * node can then send and receive all of a round's heartbeats in one wakeup. Waking the process costs more than
   * handling the heartbeats.
   */
  const roundAfter = (now: Millis): Millis =>
    millis((Math.floor(now / profile.probeInterval) + 1) * profile.probeInterval)
  let nextRound = roundAfter(start)

  const probe = (now: Millis, subject: NodeId, measureOnly = false): Probe => {
    const stretch = awareness.score + 1
    serial = (serial + 1) % MAX_SERIAL
    const linked = traffic.linked(subject)
    const timeoutMs = profile.probeTimeout * stretch
    // Without a link there is no direct probe to wait for, so go straight to indirect probes.
    const relayAt = linked ? now + timeoutMs : now
    const outstanding: Probe = {
      subject,
      sentAt: now,
      relayAt: measureOnly ? undefined : millis(relayAt),
      concludeAt: millis(relayAt + timeoutMs),
      failAt: millis(now + Math.max(profile.probeInterval, 2 * profile.probeTimeout) * stretch),
      missed: false,
      tcpProbed: false,
      tcp: undefined,
      asked: new Set(),
      measureOnly,
      cleared: false,
    }
    probes.set(serial, outstanding)
    if (linked) actions.sendProbe(subject, serial)
    return outstanding
  }

  const answered = (id: number, { missed }: Probe): void => {
    probes.delete(id)
    if (missed) silences.falseAlarm()
  }
  const probeFailed = (now: Millis, id: number, outstanding: Probe, cause: SuspicionCause): void => {
    const { subject, asked } = outstanding
    probes.delete(id)
    if (asked.size > 0) awareness.missedNack()
    if (silences.probeFailed(now, outstanding, cause)) actions.suspect(subject, cause)
  }
  const expire = (now: Millis): void => {
    for (const [id, outstanding] of probes) {
      const heard = (traffic.heardAt(outstanding.subject) ?? 0) > outstanding.sentAt
      if (heard) answered(id, outstanding)
      else if (outstanding.cleared && now >= outstanding.failAt) probes.delete(id)
      else if (outstanding.cleared) continue
      else if (outstanding.tcp !== undefined && outstanding.relayAt === undefined && now >= outstanding.concludeAt)
        probeFailed(now, id, outstanding, outstanding.tcp === 'none' ? 'unreachable' : 'refused')
      else if (now >= outstanding.failAt) {
        if (outstanding.measureOnly) probes.delete(id)
        else probeFailed(now, id, outstanding, 'silence')
      } else if (outstanding.relayAt !== undefined && now >= outstanding.relayAt) {
        outstanding.relayAt = undefined
        const relays = random.shuffle(topology.relays(outstanding.subject)).slice(0, profile.relays)
        for (const relay of relays) outstanding.asked.add(relay)
        for (const relay of relays) actions.askRelay(relay, id, outstanding.subject)
        if (!outstanding.tcpProbed) tcpProbes.start(now, outstanding.subject)
        outstanding.tcpProbed = true
      }
    }
  }
  const underWay = (subject: NodeId): boolean => {
    if (probes.size === 0) return false
    for (const outstanding of probes.values()) if (outstanding.subject === subject) return true
    return false
  }
  /**
   * Rounds a time up to a fixed fraction of the probe interval, so that not every received frame moves the wake timer.
   */
  const roundUpToCheck = (at: number): number => {
    const grain = profile.probeInterval / CHECKS_PER_INTERVAL
    return Math.ceil(at / grain) * grain
  }
  /** Probes each member that this node monitors and whose heartbeat is overdue. */
  const watch = (now: Millis): void => {
    for (const subject of topology.subjects()) {
      silences.endBackoffIfHeard(now, subject)
      if (fresh(now, subject) || underWay(subject) || now < silences.backoffUntil(subject)) continue
      const outstanding = probe(now, subject)
      outstanding.missed = traffic.linked(subject)
      // Start the TCP probe now, so that its result is in by the time the indirect probes time out.
      outstanding.tcpProbed = true
      tcpProbes.start(now, subject)
    }
  }

  const measure = (now: Millis, subject: NodeId): boolean => {
    if (!traffic.linked(subject) || underWay(subject) || !topology.subjects().includes(subject)) return false
    probe(now, subject)
    return true
  }

  const beginRound = (now: Millis): void => {
    nextRound = roundAfter(now)
    // Send heartbeats to the members that monitor this node, so that they need to probe it only if it falls silent.
    // This saves traffic, because a heartbeat is one frame whereas a probe and its ack are two.
    for (const observer of topology.observers())
      if (
        traffic.linked(observer) &&
        now - (traffic.sentAt(observer) ?? 0) >= RECENTLY_SENT_INTERVALS * profile.probeInterval
      )
        actions.sendHeartbeat(observer)
    const subjects = topology.subjects()
    if (subjects.length === 0 && topology.attachments().length === 0) awareness.idleRound()
    silences.beginRound(subjects)
    const heard = subjects.filter(subject => fresh(now, subject) && traffic.linked(subject))
    for (const subject of heard) tcpProbes.learnBaseline(now, subject)
    roundTrips.beginRound(now, heard)
    attachments.beginRound(now, peer => probe(now, peer, true))
    if (tcpProbes.prune(subjects)) silences.pruneBackoffs(subjects)
  }

  return {
    wake(now) {
      expire(now)
      if (now >= nextRound) beginRound(now)
      watch(now)
      roundTrips.wake(now, subject => fresh(now, subject) && measure(now, subject))
      expire(now)
    },
    nextAt() {
      let at = Math.min(nextRound, roundTrips.nextAt())
      for (const { relayAt, tcp, concludeAt, failAt, cleared } of probes.values())
        at = Math.min(at, cleared ? failAt : (relayAt ?? (tcp === undefined ? failAt : Math.min(failAt, concludeAt))))
      for (const subject of topology.subjects()) {
        if (underWay(subject)) continue
        const staleAt = roundUpToCheck((traffic.heardAt(subject) ?? 0) + FRESH_INTERVALS * profile.probeInterval)
        at = Math.min(at, Math.max(staleAt, silences.backoffUntil(subject)))
      }
      return millis(at)
    },
    ack(now, id, from, coordinate) {
      const outstanding = probes.get(id)
      if (outstanding === undefined || outstanding.subject !== from) return
      answered(id, outstanding)
      awareness.probeAnswered()
      roundTrips.measured(from, now - outstanding.sentAt, traffic.predictedRtt(coordinate))
      actions.measured(now, from, now - outstanding.sentAt, coordinate)
    },
    relayed(id, from, alive) {
      const outstanding = probes.get(id)
      if (outstanding?.asked.delete(from) === true && alive) outstanding.cleared = true
    },
    tcpProbed(now, subject, answer) {
      const asking = [...probes.values()].find(
        outstanding => outstanding.subject === subject && !outstanding.measureOnly && !outstanding.cleared,
      )
      const failure = tcpProbes.finished(now, subject, answer, asking !== undefined)
      if (asking === undefined || failure === undefined) return
      asking.tcp = failure
      expire(now)
    },
    moved(subject) {
      tcpProbes.forget(subject)
      roundTrips.reset()
    },
    networkChanged() {
      attachments.recheck()
      roundTrips.reset()
    },
    forget(now) {
      probes.clear()
      silences.clear()
      nextRound = roundAfter(now)
    },
  }
}
