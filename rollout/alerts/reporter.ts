import {
  type AlertChange,
  backoffMs,
  isLiving,
  MAX_ALERT_HOSTS,
  type Millis,
  type NodeId,
} from '../../protocol/index.ts'
import { idOf } from './messages.ts'
import { type AlertTable, byUrgency, MAX_OPEN, type TableEntry } from './table.ts'
import type { Trouble, WatchedMember } from './troubles/trouble.ts'

/** How many hosts watch the fleet. The first announces, and each other steps in if those before it stay silent. */
export const MAX_REPORTERS = 3
const TURN_MS = 6_000
/** How long trouble must last, so that a restart is none, and how long it must be absent to be over. */
const HOLD_MS = 10_000
/** The same for the third and later alerts of a series, so that flapping trouble keeps one alert open. */
const FLAPPING_HOLD = { first: 60_000, last: 15 * 60_000 }
/** Changes wait this long for others, and messages are this far apart. */
const GATHER_MS = 3_000
const GAP_MS = 12_000
/** After a start or a freeze, events that announce the same may still be on their way. */
const CATCH_UP_MS = 8_000
/** After a longer gap between two looks, this host was frozen or had no such role. */
export const MAX_LOOK_GAP_MS = 5_000
/** Reporters may disagree, so one leaves another's alert to it for this long. */
const DEFERENCE_MS = 5 * 60_000

export interface ReporterView {
  readonly fleet: string
  /** In turn order, with this node among them. */
  readonly reporters: readonly NodeId[]
  readonly troubles: readonly Trouble[]
  readonly members: readonly Pick<WatchedMember, 'name' | 'status'>[]
  readonly isInMinority: boolean
  /** False while this node knows too little of a group to say that an alert is over. */
  canJudge(group: string): boolean
}

export interface Announcement {
  readonly change: AlertChange
  readonly evidence?: Trouble['evidence']
}

interface Now {
  readonly steady: Millis
  readonly wall: Millis
}

/** Trouble that has no open alert yet. Short breaks, as in a crash loop, do not reset it. */
interface Sighting {
  trouble: Trouble
  lastedMs: number
  seenAt: number
  readonly since: Millis
}

/** Compares the fleet's troubles with the open alerts. Call `look` about once a second. */
export class Reporter {
  readonly #self: NodeId
  readonly #table: AlertTable
  readonly #sightings = new Map<string, Sighting>()
  /** Since when the trouble of each open alert has been absent, by id. */
  #absentSince = new Map<string, number>()
  #lookedAt = Number.NEGATIVE_INFINITY
  #quietUntil = 0
  readonly #waitingSince = new Map<string, number>()

  constructor(self: NodeId, table: AlertTable) {
    this.#self = self
    this.#table = table
  }

  /** Call for every reporter's message. */
  heard(now: Millis): void {
    this.#quietUntil = Math.max(this.#quietUntil, now + GAP_MS)
  }

  /** Returns what to announce now. It is returned again later unless it has reached the table by then. */
  look(now: Now, view: ReporterView): Announcement[] {
    const { steady } = now
    if (steady - this.#lookedAt > MAX_LOOK_GAP_MS) this.#restart(steady)
    const elapsedMs = steady - this.#lookedAt
    this.#lookedAt = steady
    const endings = this.#endings(steady, view)
    const turnMs = view.reporters.indexOf(this.#self) * TURN_MS
    // The others leave the end of this reporter's alerts to it, so it need not wait for its turn.
    const isOwn = ({ change }: Announcement): boolean =>
      turnMs > 0 && this.#table.get(change.key)!.reporter === this.#self
    const shared = [...this.#openings(now, elapsedMs, view), ...endings.filter(each => !isOwn(each))]
    const due = [
      ...this.#ifDue('own', endings.filter(isOwn), steady, 0),
      ...this.#ifDue('shared', shared, steady, turnMs),
    ]
    if (due.length > 0) this.heard(steady)
    return due
  }

  #ifDue(queue: 'own' | 'shared', waiting: Announcement[], now: Millis, turnMs: number): Announcement[] {
    const since = this.#waitingSince.get(queue) ?? now
    const isDue = now >= Math.max(since + GATHER_MS, this.#quietUntil) + turnMs
    if (waiting.length === 0 || isDue) this.#waitingSince.delete(queue)
    else this.#waitingSince.set(queue, since)
    return isDue ? waiting : []
  }

  #restart(now: Millis): void {
    this.#sightings.clear()
    this.#absentSince.clear()
    this.#lookedAt = now
    this.#waitingSince.clear()
    this.#quietUntil = Math.max(this.#quietUntil, now + CATCH_UP_MS)
  }

  #openings(now: Now, elapsedMs: number, view: ReporterView): Announcement[] {
    for (const trouble of view.troubles) {
      const known = this.#sightings.get(trouble.key)
      if (trouble.state === 'over' && !trouble.isEvent) continue
      if (trouble.state === 'uncertain') {
        if (known !== undefined) known.seenAt = now.steady
        continue
      }
      const lastedMs = known === undefined ? 0 : known.lastedMs + elapsedMs
      this.#sightings.set(trouble.key, { trouble, lastedMs, seenAt: now.steady, since: known?.since ?? now.wall })
    }
    for (const [key, { trouble, seenAt }] of this.#sightings)
      if (now.steady - seenAt > HOLD_MS || this.#isAnnounced(trouble)) this.#sightings.delete(key)
    return [...this.#sightings.values()]
      .filter(({ trouble, lastedMs }) => trouble.isEvent || lastedMs >= HOLD_MS)
      .sort((a, b) => byUrgency(a.trouble, b.trouble))
      .slice(0, Math.max(0, MAX_OPEN - this.#table.open().length))
      .map(sighting => this.#opening(sighting, view))
  }

  #isAnnounced({ key, isEvent = false }: Trouble): boolean {
    const entry = this.#table.get(key)
    return entry !== undefined && (isEvent || entry.change.status === 'firing')
  }

  #opening({ trouble, since }: Sighting, { fleet, isInMinority }: ReporterView): Announcement {
    const { state: _, isEvent: __, resolution: ___, evidence, key, hosts, ...alert } = trouble
    // Every reporter derives the same id, since it depends on nothing but the alert before.
    const before = this.#table.get(key)
    let id = idOf(fleet, key, before?.change.id ?? '')
    while (before?.earlier.includes(id)) id = idOf(fleet, key, id)
    const change: AlertChange = {
      id,
      status: 'firing',
      ...alert,
      hosts: hosts.slice(0, MAX_ALERT_HOSTS),
      since,
      ...(isInMinority && { fromMinority: true }),
      key,
    }
    return { change, evidence }
  }

  #endings(now: Millis, view: ReporterView): Announcement[] {
    const lasting = new Set(view.troubles.flatMap(({ key, state }) => (state === 'over' ? [] : key)))
    const absent = this.#table.open().filter(({ change }) => !lasting.has(change.key) && view.canJudge(change.group))
    this.#absentSince = new Map(absent.map(({ change: { id } }) => [id, this.#absentSince.get(id) ?? now]))
    return absent
      .filter(entry => now - this.#absentSince.get(entry.change.id)! >= this.#holdMs(entry, view))
      .map(({ change: { output: _, fromMinority: __, ...change } }) => ({
        change: { ...change, status: 'resolved', resolution: resolutionOf(change, view) },
      }))
  }

  #holdMs({ change, reporter, flaps }: TableEntry, { reporters, isInMinority }: ReporterView): number {
    const deferenceMs = reporter !== this.#self && reporters.includes(reporter) ? DEFERENCE_MS : 0
    if (flaps >= 2) return deferenceMs + backoffMs(FLAPPING_HOLD, flaps - 2)
    return deferenceMs + (change.fromMinority && !isInMinority ? 0 : HOLD_MS)
  }
}

function resolutionOf({ key, kind, hosts }: AlertChange, { troubles, members }: ReporterView): string | undefined {
  if (kind !== 'host-down') return troubles.find(trouble => trouble.key === key)?.resolution
  const isBack = members.some(member => member.name === hosts[0] && isLiving(member))
  return isBack ? undefined : 'The host did not return, but is no longer a member.'
}
