import type { Daemon } from './daemons.ts'

/**
 * A voluntary disruption, parsed from a daemon's log: the time from a drain until the node starts releasing its permit.
 */
export interface Disruption {
  readonly name: string
  readonly token: number
  /** The start time, in Unix milliseconds. */
  readonly begin: number
  /** The end time, or Infinity while the disruption continues. */
  readonly end: number
}

const marks = new WeakMap<Daemon, number>()

/** Lists the out-of-service periods that these daemons have logged since the last call to `forget`. */
export function disruptions(daemons: readonly Daemon[]): { list(): Disruption[]; forget(): void } {
  return {
    list: () =>
      daemons
        .flatMap(daemon => read(daemon.name, daemon.log().slice(marks.get(daemon) ?? 0)))
        .sort((a, b) => a.begin - b.begin),
    forget() {
      for (const daemon of daemons) marks.set(daemon, daemon.log().length)
    },
  }
}

/** The peak number of concurrent disruptions. */
export function mostAtOnce(list: readonly Disruption[]): number {
  return Math.max(0, ...list.map(({ begin }) => list.filter(other => other.begin <= begin && begin < other.end).length))
}

function read(name: string, log: string): Disruption[] {
  const found = new Map<number, Disruption>()
  for (const line of log.split('\n')) {
    if (!line.includes('"disrupt-')) continue
    const { event, token, time } = JSON.parse(line) as { event: string; token: number; time: string }
    const at = Date.parse(time)
    const before = found.get(token)
    if (event === 'disrupt-begin') found.set(token, before ?? { name, token, begin: at, end: Number.POSITIVE_INFINITY })
    // A restarted daemon logs the end of the disruption again, so keep only the first entry.
    else if (before?.end === Number.POSITIVE_INFINITY) found.set(token, { ...before, end: at })
  }
  return [...found.values()]
}
