import { type Coordinate, type Millis, millis, type NodeId, type Random } from '../../protocol/index.ts'
import type { Profile } from '../profiles.ts'
import type { SuspicionCause, TcpProbeResult } from '../state/suspicion-cause.ts'
import { createAccrual } from './accrual.ts'
import type { Awareness } from './awareness.ts'

/** A subject that is heard regularly is still probed this often, to keep its round-trip time current. */
const RTT_INTERVALS = 10
/** Until a node has WARMUP_SAMPLES round-trip times it measures this often, so that its coordinate converges sooner. */
const WARMUP_RTT_INTERVALS = 2
const WARMUP_SAMPLES = 20
/** An intermittent node observes no members. It probes its attachments this often, only to update its coordinate. */
const ATTACHMENT_RTT_INTERVALS = 60
/** An observer that was sent any frame this recently gets no heartbeat in this round. */
const RECENTLY_SENT_INTERVALS = 0.1
/** A subject heard this recently is not probed. Above 1 because its heartbeat may be a little late. */
const FRESH_INTERVALS = 1.25
/** Checks for silent subjects per probe interval. */
const CHECKS_PER_INTERVAL = 8
/**
 * How often to repeat a TCP probe that a healthy subject's host ignored. A failed TCP probe only counts against a host
 * that used to answer.
 */
const TCP_RETRY_INTERVALS = 60
/**
 * A subject that keeps refuting but is never heard directly is reachable by others and not by this node. After this
 * many suspicions in a row the wait doubles each time, up to 2^MAX_BACKOFF_EXPONENT intervals. Its other observers
 * cover it meanwhile.
 */
const BACKOFF_AFTER_SUSPICIONS = 3
const MAX_BACKOFF_EXPONENT = 6
/** A link that is silent this long while the host answers TCP probes is half-open, and is replaced. */
const DEAD_LINK_INTERVALS = 30

interface Probe {
  readonly subject: NodeId
  readonly sentAt: Millis
  /** When to request indirect probes; undefined once they have been requested. */
  relayAt: Millis | undefined
  /** When the indirect probes time out. From then on a failed TCP probe counts against the subject. */
  readonly concludeAt: Millis
  readonly failAt: Millis
  /** The probe was started because a heartbeat on the subject's link was overdue. */
  missed: boolean
  /** A TCP probe of the host was started. */
  tcpProbed: boolean
  /** The result of the TCP probe, if it failed. */
  tcp: Exclude<TcpProbeResult, 'open'> | undefined
  /** Relays that have not reported yet. Reports from any other node are ignored. */
  readonly asked: Set<NodeId>
  /** The probe only measures the round-trip time: a timeout raises no suspicion. */
  readonly measureOnly: boolean
  /** A relay reached the subject: it is not suspected, and not probed again before `failAt`. */
  cleared: boolean
}

/** How a subject's host responds to TCP probes. */
interface TcpHistory {
  probedAt: Millis
  inFlight: boolean
  /** The baseline: the last result that was `open`, or that came while the daemon was heard. */
  usual: TcpProbeResult | undefined
  /** When the last TCP probe succeeded; undefined if it failed. */
  answeredAt: Millis | undefined
}

/** This node's position in the overlay. */
export interface DetectorTopology {
  /** The number of live members on the rings. */
  size(): number
  /** The members that this node observes. */
  subjects(): readonly NodeId[]
  /** The members that observe this node. */
  observers(): readonly NodeId[]
  /** Peers that are not observed but whose round-trip time is measured. */
  attachments(): readonly NodeId[]
  /** Linked neighbours that can probe the subject for this node. */
  relays(subject: NodeId): readonly NodeId[]
}

/** Recent traffic between this node and its peers. */
export interface DetectorTraffic {
  linked(node: NodeId): boolean
  /** When this node last sent the peer anything. */
  sentAt(node: NodeId): Millis | undefined
  /** When the peer was last heard from, directly or through gossip. */
  heardAt(node: NodeId): Millis | undefined
  /** When the peer was last heard on its own link. Gossip also arrives from members that this node cannot reach. */
  directAt(node: NodeId): Millis | undefined
  /** The number of round-trip times measured so far. */
  measurements(): number
}

/** The detector's outputs. They are called synchronously: a suspicion can change the topology within one wake. */
export interface DetectorActions {
  sendHeartbeat(node: NodeId): void
  sendProbe(node: NodeId, serial: number): void
  askRelay(relay: NodeId, serial: number, subject: NodeId): void
  /** Starts a TCP probe of the subject's host. The result goes to `Detector.tcpProbed`. */
  tcpProbe(subject: NodeId): void
  measured(now: Millis, node: NodeId, rtt: number, coordinate: Coordinate): void
  suspect(node: NodeId, cause: SuspicionCause): void
  /** The link is silent although the host accepts connections. */
  deadLink(node: NodeId): void
}

export interface DetectorInit {
  readonly profile: Profile
  readonly awareness: Awareness
  readonly random: Random
  readonly topology: DetectorTopology
  readonly traffic: DetectorTraffic
  readonly actions: DetectorActions
}

export interface Detector {
  wake(now: Millis): void
  nextAt(): Millis
  ack(now: Millis, serial: number, from: NodeId, coordinate: Coordinate): void
  /** The result of an indirect probe. Ignored if the sender was not asked or has already reported. */
  relayed(serial: number, from: NodeId, alive: boolean): void
  tcpProbed(now: Millis, subject: NodeId, answer: TcpProbeResult): void
  /** The subject's addresses changed: discards its TCP probe history. */
  moved(subject: NodeId): void
  /** Discards outstanding probes after this process was paused: their timeouts say nothing about the subjects. */
  forget(now: Millis): void
}

/** Upper bound of this node's own probe serials. Higher ones belong to indirect probes made for other nodes. */
export const MAX_SERIAL = 0x7fff_ffff

/**
 * SWIM's failure detector (Das et al., DSN 2002) over the overlay: each silent subject is probed once per interval,
 * then indirectly. Unlike in SWIM, a TCP probe runs alongside to tell a stalled process from a dead host. The detector
 * only raises suspicions; suspect-to-failed.ts decides when they expire.
 */
export function createDetector(init: DetectorInit, start: Millis): Detector {
  const { profile, awareness, random, topology, traffic, actions } = init
  const probes = new Map<number, Probe>()
  const measuredIn = new Map<NodeId, number>()
  const tcpHistories = new Map<NodeId, TcpHistory>()
  /** Subjects suspected and not heard directly since: how many times in a row, and when to probe them again. */
  const backoffs = new Map<NodeId, { readonly times: number; readonly until: number }>()
  /** Subjects that have been silent since a probe was sent. */
  const silences = new Map<NodeId, { readonly since: Millis; probes: number; tcpProbes: number }>()
  const accrual = createAccrual()
  let serial = random.int(MAX_SERIAL)
  let round = 0
  // A random phase, so that nodes started together do not probe together.
  let nextRound = millis(start + random.int(profile.probeInterval))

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

  const tcpProbe = (now: Millis, subject: NodeId): void => {
    const tcp = tcpHistories.get(subject) ?? { probedAt: now, inFlight: false, usual: undefined, answeredAt: undefined }
    tcpHistories.set(subject, tcp)
    if (tcp.inFlight) return
    tcp.probedAt = now
    tcp.inFlight = true
    actions.tcpProbe(subject)
  }
  const answered = (id: number, { missed }: Probe): void => {
    probes.delete(id)
    if (missed) accrual.falseAlarm()
  }
  /**
   * Counts a failed probe. True once the silence is too long to be explained by packet loss in a fleet of this size.
   */
  const isSignificant = (now: Millis, { subject, sentAt, tcp }: Probe): boolean => {
    let silence = silences.get(subject)
    if (silence === undefined || (traffic.heardAt(subject) ?? 0) > silence.since)
      silence = { since: sentAt, probes: 0, tcpProbes: 0 }
    silences.set(subject, silence)
    silence.probes += 1
    silence.tcpProbes = tcp === 'none' ? silence.tcpProbes + 1 : 0
    const intervals = 1 + (now - silence.since) / profile.probeInterval
    return accrual.isSignificant({ intervals, probes: silence.probes, tcpProbes: silence.tcpProbes }, topology.size())
  }
  const probeFailed = (now: Millis, id: number, outstanding: Probe, cause: SuspicionCause): void => {
    const { subject, asked } = outstanding
    probes.delete(id)
    if (asked.size > 0) awareness.missedNack()
    // Packet loss cannot cause a refused connection, so a refusal needs no accrual.
    if (cause !== 'refused' && !isSignificant(now, outstanding)) return
    const times = (backoffs.get(subject)?.times ?? 0) + 1
    const wait =
      times < BACKOFF_AFTER_SUSPICIONS
        ? 0
        : profile.probeInterval * 2 ** Math.min(times - BACKOFF_AFTER_SUSPICIONS, MAX_BACKOFF_EXPONENT)
    backoffs.set(subject, { times, until: now + wait })
    actions.suspect(subject, cause)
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
        if (!outstanding.tcpProbed) tcpProbe(now, outstanding.subject)
        outstanding.tcpProbed = true
      }
    }
  }
  const fresh = (now: Millis, subject: NodeId): boolean =>
    now - (traffic.heardAt(subject) ?? 0) < FRESH_INTERVALS * profile.probeInterval
  const underWay = (subject: NodeId): boolean => {
    if (probes.size === 0) return false
    for (const outstanding of probes.values()) if (outstanding.subject === subject) return true
    return false
  }
  /** Rounds a time up to the next check, so that the wake timer does not move with every received frame. */
  const roundUpToCheck = (at: number): number => {
    const grain = profile.probeInterval / CHECKS_PER_INTERVAL
    return Math.ceil(at / grain) * grain
  }
  /** Probes the subjects whose heartbeat is overdue. */
  const watch = (now: Millis): void => {
    for (const subject of topology.subjects()) {
      if (backoffs.size > 0 && now - (traffic.directAt(subject) ?? 0) < FRESH_INTERVALS * profile.probeInterval)
        backoffs.delete(subject)
      if (fresh(now, subject) || underWay(subject) || now < (backoffs.get(subject)?.until ?? 0)) continue
      const outstanding = probe(now, subject)
      outstanding.missed = traffic.linked(subject)
      // Start the TCP probe now, so that its result is in by the time the indirect probes time out.
      outstanding.tcpProbed = true
      tcpProbe(now, subject)
    }
  }

  const beginRound = (now: Millis): void => {
    nextRound = millis(now + profile.probeInterval)
    round += 1
    // A heartbeat costs one frame where a probe and its ack cost two. Observers only probe silent subjects.
    for (const observer of topology.observers())
      if (
        traffic.linked(observer) &&
        now - (traffic.sentAt(observer) ?? 0) >= RECENTLY_SENT_INTERVALS * profile.probeInterval
      )
        actions.sendHeartbeat(observer)
    const subjects = topology.subjects()
    accrual.round(subjects.length)
    for (const node of silences.keys()) if (!subjects.includes(node)) silences.delete(node)
    const attachments = topology.attachments()
    const every = traffic.measurements() < WARMUP_SAMPLES ? WARMUP_RTT_INTERVALS : RTT_INTERVALS
    for (const subject of subjects) {
      if (!fresh(now, subject) || !traffic.linked(subject)) continue
      const tcp = tcpHistories.get(subject)
      const tried =
        tcp !== undefined && (tcp.usual === 'open' || now - tcp.probedAt < TCP_RETRY_INTERVALS * profile.probeInterval)
      if (!tried) tcpProbe(now, subject)
      if (round - (measuredIn.get(subject) ?? Number.NEGATIVE_INFINITY) < every || underWay(subject)) continue
      measuredIn.set(subject, round)
      probe(now, subject)
    }
    for (const peer of attachments) {
      if (underWay(peer) || !traffic.linked(peer)) continue
      if (round - (measuredIn.get(peer) ?? Number.NEGATIVE_INFINITY) < ATTACHMENT_RTT_INTERVALS) continue
      measuredIn.set(peer, round)
      probe(now, peer, true)
    }
    if (measuredIn.size > 4 * (subjects.length + attachments.length + 1)) measuredIn.clear()
    if (tcpHistories.size > 4 * (subjects.length + 1)) {
      for (const node of [...tcpHistories.keys()]) if (!subjects.includes(node)) tcpHistories.delete(node)
      for (const node of [...backoffs.keys()]) if (!subjects.includes(node)) backoffs.delete(node)
    }
  }

  return {
    wake(now) {
      expire(now)
      if (now >= nextRound) beginRound(now)
      watch(now)
      expire(now)
    },
    nextAt() {
      let at: number = nextRound
      for (const { relayAt, tcp, concludeAt, failAt, cleared } of probes.values())
        at = Math.min(at, cleared ? failAt : (relayAt ?? (tcp === undefined ? failAt : Math.min(failAt, concludeAt))))
      for (const subject of topology.subjects()) {
        if (underWay(subject)) continue
        const staleAt = roundUpToCheck((traffic.heardAt(subject) ?? 0) + FRESH_INTERVALS * profile.probeInterval)
        at = Math.min(at, Math.max(staleAt, backoffs.get(subject)?.until ?? 0))
      }
      return millis(at)
    },
    ack(now, id, from, coordinate) {
      const outstanding = probes.get(id)
      if (outstanding === undefined || outstanding.subject !== from) return
      answered(id, outstanding)
      awareness.probeAnswered()
      actions.measured(now, from, now - outstanding.sentAt, coordinate)
    },
    relayed(id, from, alive) {
      const outstanding = probes.get(id)
      if (outstanding?.asked.delete(from) === true && alive) outstanding.cleared = true
    },
    tcpProbed(now, subject, answer) {
      const tcp = tcpHistories.get(subject)
      if (tcp === undefined) return
      tcp.inFlight = false
      const asking = [...probes.values()].find(
        outstanding => outstanding.subject === subject && !outstanding.measureOnly && !outstanding.cleared,
      )
      const { answeredAt } = tcp
      tcp.answeredAt = answer === 'open' ? now : undefined
      const directAt = traffic.directAt(subject) ?? now
      // Require two successful TCP probes: the kernel may answer before an idle daemon has had a reason to send.
      const isDead = answer === 'open' && answeredAt !== undefined && answeredAt > directAt && traffic.linked(subject)
      if (isDead && now - directAt > DEAD_LINK_INTERVALS * profile.probeInterval) actions.deadLink(subject)
      if (answer === 'open' || asking === undefined) {
        if (fresh(now, subject) || answer === 'open') tcp.usual = answer
        return
      }
      if (tcp.usual !== 'open') return
      // The host answered the previous TCP probe while its daemon was stalled. One timeout may be packet loss, so wait
      // for a second.
      if (answer === 'none' && answeredAt !== undefined && answeredAt > (traffic.heardAt(subject) ?? 0)) return
      asking.tcp = answer
      expire(now)
    },
    moved: subject => void tcpHistories.delete(subject),
    forget(now) {
      probes.clear()
      silences.clear()
      nextRound = millis(now + profile.probeInterval)
    },
  }
}
