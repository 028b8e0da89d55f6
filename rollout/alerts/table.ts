import * as z from 'zod'
import {
  ALERT_KINDS,
  type Alert,
  type AlertChange,
  alertChangeSchema,
  alertId,
  fields,
  type Millis,
  type NodeId,
} from '../../protocol/index.ts'

export const MAX_OPEN = 1024
/** Alerts that are over are kept too, because the next one about the same thing takes its id from them. */
const MAX_ENTRIES = MAX_OPEN + 512
const MAX_EARLIER = 4
/** An alert that opens again within this time counts as flapping. */
const FLAP_MS = 10 * 60_000

const entrySchema = z.object({
  change: alertChangeSchema,
  reporter: fields.nodeId,
  at: fields.time,
  /** The ids of the alerts before it with the same key, which a partition may deliver late. */
  earlier: z.array(alertId).max(MAX_EARLIER),
  flaps: fields.counter,
})
export type TableEntry = z.infer<typeof entrySchema>
export const tableEntriesSchema = z.array(entrySchema).max(MAX_ENTRIES)

const isOpen = ({ change }: TableEntry): boolean => change.status === 'firing'
const placeOf = ({ kind }: Pick<Alert, 'kind'>): number => (ALERT_KINDS as readonly string[]).indexOf(kind)

/** Sorts problems before warnings, and then by kind and summary. */
export const byUrgency = (
  a: Pick<Alert, 'severity' | 'kind' | 'summary'>,
  b: Pick<Alert, 'severity' | 'kind' | 'summary'>,
): number =>
  Number(a.severity === 'warning') - Number(b.severity === 'warning') ||
  placeOf(a) - placeOf(b) ||
  Number(a.summary > b.summary) - Number(a.summary < b.summary)

/** The newest alert for each key. Events arrive in causal order, so members agree once they have the same events. */
export class AlertTable {
  /** In the order of their last change. */
  readonly #entries = new Map<string, TableEntry>()
  /** The keys whose entries came from another member, so that their events may still arrive. */
  readonly #borrowed = new Set<string>()

  constructor(stored: readonly TableEntry[] = []) {
    for (const entry of stored) this.#set(entry)
  }

  get(key: string): TableEntry | undefined {
    return this.#entries.get(key)
  }

  all(): TableEntry[] {
    return [...this.#entries.values()]
  }

  open(): TableEntry[] {
    return this.all().filter(isOpen)
  }

  /** Applies a reporter's changes, and returns those that no earlier event has brought. */
  apply(changes: readonly AlertChange[], reporter: NodeId, at: Millis): AlertChange[] {
    const news = changes.filter(change => {
      const before = this.get(change.key)
      if (before !== undefined && !isNews(change, before)) return this.#catchesUp(change, before)
      this.#borrowed.delete(change.key)
      this.#set({ change, reporter, at, ...historyOf(change, before, at) })
      return true
    })
    this.#trim()
    return news
  }

  /** Takes the newer entries of another member's table, to make up for events that this node missed. */
  merge(entries: readonly TableEntry[]): void {
    for (const entry of entries) {
      const own = this.get(entry.change.key)
      if (own !== undefined && (!isNews(entry.change, own) || entry.at < own.at)) continue
      this.#set(entry)
      this.#borrowed.add(entry.change.key)
    }
    this.#trim()
  }

  /** Whether a change is among the events that a borrowed entry came before. */
  #catchesUp({ key, id, status, fromMinority }: AlertChange, { change: last }: TableEntry): boolean {
    const isAwaited = this.#borrowed.has(key)
    if (id === last.id && status === last.status) this.#borrowed.delete(key)
    return isAwaited && !fromMinority
  }

  #set(entry: TableEntry): void {
    this.#entries.delete(entry.change.key)
    this.#entries.set(entry.change.key, entry)
  }

  #trim(): void {
    const excess = this.#entries.size - MAX_ENTRIES
    if (excess <= 0) return
    const overFirst = this.all().sort((a, b) => Number(isOpen(a)) - Number(isOpen(b)))
    for (const { change } of overFirst.slice(0, excess)) {
      this.#entries.delete(change.key)
      this.#borrowed.delete(change.key)
    }
  }
}

function isNews(change: AlertChange, entry: TableEntry): boolean {
  if (change.id !== entry.change.id) return !entry.earlier.includes(change.id)
  const confirms = entry.change.fromMinority === true && change.fromMinority === undefined
  return isOpen(entry) && (change.status === 'resolved' || confirms)
}

function historyOf(
  { id }: AlertChange,
  before: TableEntry | undefined,
  at: Millis,
): Pick<TableEntry, 'earlier' | 'flaps'> {
  if (before === undefined) return { earlier: [], flaps: 0 }
  const { earlier, flaps, change } = before
  if (change.id === id) return { earlier, flaps }
  return { earlier: [...earlier, change.id].slice(-MAX_EARLIER), flaps: at - before.at < FLAP_MS ? flaps + 1 : 0 }
}
