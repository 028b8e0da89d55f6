import { backoffMs, type Coordinate, type Millis } from '../../protocol/index.ts'
import { isPlaced } from './vivaldi.ts'

/**
 * The first publication waits for a few measurements. The minimum interval then grows with each publication, so that a
 * stable fleet is quiet.
 */
const INTERVAL_MS = { first: 10_000, last: 3_600_000, factor: 6 }
/** The minimum interval between publications when the coordinate changes sharply, as after a move to a new network. */
const JUMP_DELAY_MS = 60_000
/**
 * The minimum interval between publications grows by this much for each fleet member, since every member processes each
 * publication. When hosts are busy, all their coordinates jump. Without this limit, the health reports that publish
 * those jumps are enough to keep a 60-host fleet overloaded.
 */
const DELAY_PER_MEMBER_MS = 10_000
/**
 * The smallest coordinate change that is published. Anything less is below the delay that a busy host adds to a round
 * trip, and does not affect which peers count as near.
 */
const DRIFT_SECONDS = 0.001
const JUMP_SECONDS = 0.02

/**
 * Decides when to gossip this node's coordinate. It is gossiped rarely, because an update from every node is a lot of
 * traffic in a large fleet. Neighbours get the exact coordinate in every probe ack, and other members need only an
 * approximation.
 */
export interface CoordinatePublisher {
  moved(now: Millis, coordinate: Coordinate): void
  due(now: Millis): boolean
  /** The coordinate to put in a health report that is being sent; undefined if there is none yet. */
  publish(now: Millis): Coordinate | undefined
}

export function createCoordinatePublisher(members: () => number = () => 1): CoordinatePublisher {
  let current: Coordinate | undefined
  let published: Coordinate | undefined
  let since = 0
  let publications = 0
  const due = (now: Millis): boolean => {
    if (current === undefined) return false
    const wait = backoffMs(INTERVAL_MS, publications)
    if (published === undefined) return now - since >= wait
    if (now - since < Math.min(INTERVAL_MS.last, members() * DELAY_PER_MEMBER_MS)) return false
    const moved = change(published, current)
    return (
      (moved >= DRIFT_SECONDS && now - since >= wait) ||
      (moved >= JUMP_SECONDS && now - since >= Math.min(wait, JUMP_DELAY_MS))
    )
  }
  return {
    due,
    moved(now, coordinate) {
      if (!isPlaced(coordinate)) return
      if (current === undefined) since = now
      current = coordinate
    },
    publish(now) {
      if (current === undefined) return undefined
      // Publishing the coordinate always restarts the wait for the next publication. The wait does not grow if the
      // coordinate went out early, in a health report that was being sent anyway.
      if (published === undefined || due(now)) publications += 1
      published = current
      since = now
      return current
    },
  }
}

/** Upper bound on the change of any estimated round-trip time, in seconds. */
const change = (a: Coordinate, b: Coordinate): number =>
  Math.sqrt(a.vector.reduce((sum, value, index) => sum + (value - b.vector[index]!) ** 2, 0)) +
  Math.abs(a.height - b.height) +
  Math.abs(a.adjustment - b.adjustment)
