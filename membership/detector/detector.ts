import { type Coordinate, type Millis, millis, type NodeId, type Random, type Suspicion } from '../../protocol/index.ts'
import type { Profile } from '../profiles.ts'
import type { Knock } from '../state/evidence.ts'
import { createAccrual } from './accrual.ts'
import type { Awareness } from './awareness.ts'

/** A subject that is heard anyway is still probed this often, in intervals, so that its round trip stays known. */
const RTT_EVERY = 10
/** A node that has measured little is in a hurry to know where it stands: it measures this often, until it has measured so many times. */
const HURRY = 2
const HURRIED = 20
/** And how often an intermittent member, which observes nobody, measures the members that it is attached to, in intervals: for its coordinate alone. */
const ATTACHED_EVERY = 60
/** An observer that was sent anything within so many intervals before a round needs no further sign of life: the next comes 1 + SAID intervals later at most. */
const SAID = 0.1
/** A subject that was heard within so many intervals is not probed: its sign of life may be a little late. */
const FRESH = 1.25
/** How many times in an interval it is looked at who was not heard. */
const GRAINS = 8
/** The host of a subject that did not answer a knock while all was well is tried again so often, in intervals: only of one that did is the silence worth anything. */
const TRY_DOOR_EVERY = 60
/**
 * A subject that refutes what this node says, and is still not heard here, is one that others can reach and this node cannot: after so many
 * suspicions in a row each next one waits twice as long, up to 2^MOST intervals. Its other observers see to it meanwhile.
 */
const IN_VAIN = 3
const MOST = 6
/** A linked subject whose host answers, and of which nothing has come for so many intervals, has a connection that is dead without either end knowing: another takes its place. */
const DEAD_LINK = 30

interface Probe {
  readonly subject: NodeId
  readonly sentAt: Millis
  /** When others are asked; undefined once they have been. */
  relayAt: Millis | undefined
  /** When those others have had their time, so that what the host answers to a knock may be held against it. */
  readonly concludeAt: Millis
  readonly failAt: Millis
  /** A sign of life that was due over its link has stayed away. */
  missed: boolean
  /** Its host is knocked at, or was. */
  knocked: boolean
  /** What came of that, where it was no sign of life. */
  door: Exclude<Knock, 'open'> | undefined
  /** The others that were asked and have not said yet that they cannot reach it either. Nobody else's word counts. */
  readonly asked: Set<NodeId>
  /** For the round trip alone: no answer says nothing. */
  readonly measureOnly: boolean
  /** Another one has reached the subject: nothing is held against it, and it is not asked again before this is over. */
  cleared: boolean
}

/** What is known of how a subject's host answers a connection. `usual`: what it said when its daemon was heard, with when that was asked. */
interface Door {
  knockedAt: Millis
  knocking: boolean
  usual: Knock | undefined
  /** When it answered, if it did the last time. */
  answeredAt: Millis | undefined
}

export interface DetectorInit {
  readonly profile: Profile
  readonly awareness: Awareness
  readonly random: Random
  /** How many are on the rings. */
  readonly members: () => number
  readonly subjects: () => readonly NodeId[]
  /** Peers that are not observed, and whose round trip is wanted all the same. */
  readonly attachments: () => readonly NodeId[]
  /** How many round trips have been measured so far. */
  readonly measurements: () => number
  /** Who observes this node, and when each was last sent anything. */
  readonly observers: () => readonly NodeId[]
  readonly saidAt: (node: NodeId) => Millis | undefined
  sendBeat(node: NodeId): void
  /** Of it, in whatever way. */
  readonly heardAt: (node: NodeId) => Millis | undefined
  /** On its own link: gossip brings word also of those that this node cannot reach. */
  readonly directAt: (node: NodeId) => Millis | undefined
  /** Neighbours with a link, other than the subject. */
  readonly relays: (subject: NodeId) => readonly NodeId[]
  readonly linked: (node: NodeId) => boolean
  sendProbe(node: NodeId, serial: number): void
  askRelay(relay: NodeId, serial: number, subject: NodeId): void
  /** Asks the subject's host for a sign of life; `knocked` tells what came of it. */
  knock(subject: NodeId): void
  measured(now: Millis, node: NodeId, rtt: number, coordinate: Coordinate): void
  unheard(node: NodeId, evidence: Suspicion['evidence']): void
  /** Nothing comes over its connection, though it would take another. */
  deadLink(node: NodeId): void
}

export interface Detector {
  wake(now: Millis): void
  nextAt(): Millis
  ack(now: Millis, serial: number, from: NodeId, coordinate: Coordinate): void
  /** What one that was asked says of the subject. Ignored from anybody else, and the second time. */
  relayed(serial: number, from: NodeId, alive: boolean): void
  knocked(now: Millis, subject: NodeId, answer: Knock): void
  /** Its addresses are others now: what is known of how they answer is void. */
  moved(subject: NodeId): void
  /** This process stood still: whatever was not answered meanwhile says nothing about others. */
  forget(now: Millis): void
}

/** Largest serial of a probe; those above it belong to probes made for others. */
export const MAX_SERIAL = 0x7fff_ffff

/**
 * SWIM's failure detector (Das et al., DSN 2002) along the overlay: each subject once per interval, relayed when it does not
 * answer. Beyond SWIM, the subject's host is knocked at meanwhile, which tells a process that stands still from a host that is gone.
 */
export function createDetector(init: DetectorInit, start: Millis): Detector {
  const { profile, awareness, random } = init
  const probes = new Map<number, Probe>()
  const measuredIn = new Map<NodeId, number>()
  const doors = new Map<NodeId, Door>()
  /** Subjects that were suspected and not heard since: how often in a row, and until when they are left to others. */
  const vain = new Map<NodeId, { readonly times: number; readonly until: number }>()
  /** Subjects that have answered nothing since a probe was sent. */
  const silences = new Map<NodeId, { readonly since: Millis; probes: number; knocks: number }>()
  const accrual = createAccrual()
  let serial = random.int(MAX_SERIAL)
  let round = 0
  // A random phase, so that a fleet that was started together does not probe together.
  let nextRound = millis(start + random.int(profile.probeInterval))

  const probe = (now: Millis, subject: NodeId, measureOnly = false): Probe => {
    const stretch = awareness.score + 1
    serial = (serial + 1) % MAX_SERIAL
    const linked = init.linked(subject)
    const patience = profile.probeTimeout * stretch
    // Without a link there is nothing to wait for: others are asked at once.
    const relayAt = linked ? now + patience : now
    const outstanding: Probe = {
      subject,
      sentAt: now,
      relayAt: measureOnly ? undefined : millis(relayAt),
      concludeAt: millis(relayAt + patience),
      failAt: millis(now + Math.max(profile.probeInterval, 2 * profile.probeTimeout) * stretch),
      missed: false,
      knocked: false,
      door: undefined,
      asked: new Set(),
      measureOnly,
      cleared: false,
    }
    probes.set(serial, outstanding)
    if (linked) init.sendProbe(subject, serial)
    return outstanding
  }

  const knock = (now: Millis, subject: NodeId): void => {
    const door = doors.get(subject) ?? { knockedAt: now, knocking: false, usual: undefined, answeredAt: undefined }
    doors.set(subject, door)
    if (door.knocking) return
    door.knockedAt = now
    door.knocking = true
    init.knock(subject)
  }
  const answered = (id: number, { missed }: Probe): void => {
    probes.delete(id)
    if (missed) accrual.falseAlarm()
  }
  /** Counts one more probe in vain. True when that is no longer what loss does to somebody in a fleet of this size all the time. */
  const isTelling = (now: Millis, { subject, sentAt, door }: Probe): boolean => {
    let silence = silences.get(subject)
    if (silence === undefined || (init.heardAt(subject) ?? 0) > silence.since)
      silence = { since: sentAt, probes: 0, knocks: 0 }
    silences.set(subject, silence)
    silence.probes += 1
    silence.knocks = door === 'none' ? silence.knocks + 1 : 0
    const intervals = 1 + (now - silence.since) / profile.probeInterval
    return accrual.isTelling({ intervals, probes: silence.probes, knocks: silence.knocks }, init.members())
  }
  const unheard = (now: Millis, id: number, outstanding: Probe, evidence: Suspicion['evidence']): void => {
    const { subject, asked } = outstanding
    probes.delete(id)
    if (asked.size > 0) awareness.nobodyAnswered()
    // A refusal is an answer: no loss brings that about.
    if (evidence !== 'refused' && !isTelling(now, outstanding)) return
    const times = (vain.get(subject)?.times ?? 0) + 1
    const wait = times < IN_VAIN ? 0 : profile.probeInterval * 2 ** Math.min(times - IN_VAIN, MOST)
    vain.set(subject, { times, until: now + wait })
    init.unheard(subject, evidence)
  }
  const expire = (now: Millis): void => {
    for (const [id, outstanding] of probes) {
      const heard = (init.heardAt(outstanding.subject) ?? 0) > outstanding.sentAt
      if (heard) answered(id, outstanding)
      else if (outstanding.cleared && now >= outstanding.failAt) probes.delete(id)
      else if (outstanding.cleared) continue
      else if (outstanding.door !== undefined && outstanding.relayAt === undefined && now >= outstanding.concludeAt)
        unheard(now, id, outstanding, outstanding.door === 'none' ? 'unreachable' : 'refused')
      else if (now >= outstanding.failAt) {
        if (outstanding.measureOnly) probes.delete(id)
        else unheard(now, id, outstanding, 'silence')
      } else if (outstanding.relayAt !== undefined && now >= outstanding.relayAt) {
        outstanding.relayAt = undefined
        const relays = random.shuffle(init.relays(outstanding.subject)).slice(0, profile.relays)
        for (const relay of relays) outstanding.asked.add(relay)
        for (const relay of relays) init.askRelay(relay, id, outstanding.subject)
        if (!outstanding.knocked) knock(now, outstanding.subject)
        outstanding.knocked = true
      }
    }
  }
  const fresh = (now: Millis, subject: NodeId): boolean =>
    now - (init.heardAt(subject) ?? 0) < FRESH * profile.probeInterval
  const underWay = (subject: NodeId): boolean => {
    if (probes.size === 0) return false
    for (const outstanding of probes.values()) if (outstanding.subject === subject) return true
    return false
  }
  /** Looked at in steps, so that five subjects that are heard all the time do not move the timer with every frame. */
  const inGrain = (at: number): number => {
    const grain = profile.probeInterval / GRAINS
    return Math.ceil(at / grain) * grain
  }
  /** Probes those that were not heard when they should have been. */
  const watch = (now: Millis): void => {
    for (const subject of init.subjects()) {
      if (vain.size > 0 && now - (init.directAt(subject) ?? 0) < FRESH * profile.probeInterval) vain.delete(subject)
      if (fresh(now, subject) || underWay(subject) || now < (vain.get(subject)?.until ?? 0)) continue
      const outstanding = probe(now, subject)
      outstanding.missed = init.linked(subject)
      // At once and not when the answer is late: a host that is gone is known to be gone when the others have been asked.
      outstanding.knocked = true
      knock(now, subject)
    }
  }

  const begin = (now: Millis): void => {
    nextRound = millis(now + profile.probeInterval)
    round += 1
    // One frame instead of a probe and its answer: an observer only asks those from whom it hears nothing.
    for (const observer of init.observers())
      if (init.linked(observer) && now - (init.saidAt(observer) ?? 0) >= SAID * profile.probeInterval)
        init.sendBeat(observer)
    const subjects = init.subjects()
    accrual.round(subjects.length)
    for (const node of silences.keys()) if (!subjects.includes(node)) silences.delete(node)
    const attachments = init.attachments()
    const every = init.measurements() < HURRIED ? HURRY : RTT_EVERY
    for (const subject of subjects) {
      if (!fresh(now, subject) || !init.linked(subject)) continue
      const door = doors.get(subject)
      const tried =
        door !== undefined && (door.usual === 'open' || now - door.knockedAt < TRY_DOOR_EVERY * profile.probeInterval)
      if (!tried) knock(now, subject)
      if (round - (measuredIn.get(subject) ?? Number.NEGATIVE_INFINITY) < every || underWay(subject)) continue
      measuredIn.set(subject, round)
      probe(now, subject)
    }
    for (const peer of attachments) {
      if (underWay(peer) || !init.linked(peer)) continue
      if (round - (measuredIn.get(peer) ?? Number.NEGATIVE_INFINITY) < ATTACHED_EVERY) continue
      measuredIn.set(peer, round)
      probe(now, peer, true)
    }
    if (measuredIn.size > 4 * (subjects.length + attachments.length + 1)) measuredIn.clear()
    if (doors.size > 4 * (subjects.length + 1)) {
      for (const node of [...doors.keys()]) if (!subjects.includes(node)) doors.delete(node)
      for (const node of [...vain.keys()]) if (!subjects.includes(node)) vain.delete(node)
    }
  }

  return {
    wake(now) {
      expire(now)
      if (now >= nextRound) begin(now)
      watch(now)
      expire(now)
    },
    nextAt() {
      let at: number = nextRound
      for (const { relayAt, door, concludeAt, failAt, cleared } of probes.values())
        at = Math.min(at, cleared ? failAt : (relayAt ?? (door === undefined ? failAt : Math.min(failAt, concludeAt))))
      for (const subject of init.subjects()) {
        if (underWay(subject)) continue
        const staleAt = inGrain((init.heardAt(subject) ?? 0) + FRESH * profile.probeInterval)
        at = Math.min(at, Math.max(staleAt, vain.get(subject)?.until ?? 0))
      }
      return millis(at)
    },
    ack(now, id, from, coordinate) {
      const outstanding = probes.get(id)
      if (outstanding === undefined || outstanding.subject !== from) return
      answered(id, outstanding)
      awareness.probeAnswered()
      init.measured(now, from, now - outstanding.sentAt, coordinate)
    },
    relayed(id, from, alive) {
      const outstanding = probes.get(id)
      if (outstanding?.asked.delete(from) === true && alive) outstanding.cleared = true
    },
    knocked(now, subject, answer) {
      const door = doors.get(subject)
      if (door === undefined) return
      door.knocking = false
      const asking = [...probes.values()].find(
        outstanding => outstanding.subject === subject && !outstanding.measureOnly && !outstanding.cleared,
      )
      const { answeredAt } = door
      door.answeredAt = answer === 'open' ? now : undefined
      const directAt = init.directAt(subject) ?? now
      // Twice: the kernel answers before the daemon does, which may have had no reason to say anything.
      const isDead = answer === 'open' && answeredAt !== undefined && answeredAt > directAt && init.linked(subject)
      if (isDead && now - directAt > DEAD_LINK * profile.probeInterval) init.deadLink(subject)
      if (answer === 'open' || asking === undefined) {
        if (fresh(now, subject) || answer === 'open') door.usual = answer
        return
      }
      if (door.usual !== 'open') return
      // It was up with a daemon that stood still a moment ago. Packets get lost: only the second silence in a row outweighs that.
      if (answer === 'none' && answeredAt !== undefined && answeredAt > (init.heardAt(subject) ?? 0)) return
      asking.door = answer
      expire(now)
    },
    moved: subject => void doors.delete(subject),
    forget(now) {
      probes.clear()
      silences.clear()
      nextRound = millis(now + profile.probeInterval)
    },
  }
}
