import {
  COORDINATE_DIMENSIONS,
  COORDINATE_ERROR_MAX,
  COORDINATE_SPAN,
  type Coordinate,
  isSane,
  type NodeId,
  type Random,
  setRecent,
} from '../../protocol/index.ts'

// Vivaldi (Dabek et al., SIGCOMM 2004) with the latency filter and gravity of Ledlie, Gardner and Seltzer (NSDI 2007)
// and the adjustment term of Lee et al. (2006). The constants are Serf's.

/** Vivaldi's c_c and c_e: how much one sample may change the position and the error estimate. */
const CC = 0.25
const CE = 0.25
/** The minimum height, that of a node close to the network core. */
const MIN_HEIGHT_SECONDS = 10e-6
/** The number of samples per peer in the median filter, which keeps one late ack from moving the coordinate. */
const FILTER_SAMPLES = 3
/** The number of samples over which the adjustment is averaged. */
const ADJUSTMENT_SAMPLES = 20
/**
 * The gravity constant, in seconds. Each sample pulls the coordinate towards the origin by (distance / rho)^2, which
 * keeps the fleet's coordinates from drifting.
 */
const GRAVITY_RHO = 150
/** Positions closer than this are treated as equal. */
const EPSILON_SECONDS = 1e-6
/**
 * Limits the effect of one sample. If the estimate exceeds the measured round-trip time, the difference is capped at
 * the larger of this value and the measured time.
 */
const MIN_CLAMP_SECONDS = 0.05
/**
 * The maximum number of peers whose recent samples are kept. This is enough for the peers that are currently probed,
 * plus some that were probed earlier.
 */
const MAX_PEERS = 64

/** The coordinate of every node after a start. */
export const ORIGIN: Coordinate = {
  vector: Array.from({ length: COORDINATE_DIMENSIONS }, () => 0),
  error: COORDINATE_ERROR_MAX,
  adjustment: 0,
  height: MIN_HEIGHT_SECONDS,
}

/** True once at least one sample has updated the coordinate. */
export const isPlaced = (coordinate: Coordinate): boolean => coordinate.error < COORDINATE_ERROR_MAX

/** The estimated round-trip time between two nodes, in milliseconds. Never negative. */
export const rttBetween = (a: Coordinate, b: Coordinate): number => 1_000 * estimate(a, b)

/** This node's network coordinate, learned from round-trip times. */
export interface Coordinates {
  readonly own: Coordinate
  /** The number of accepted samples. */
  readonly observations: number
  /** How often the coordinate went out of range and was reset. */
  readonly resets: number
  /**
   * Adds a sample: the round-trip time to `peer` and the coordinate that the peer reports. Returns false if the time is
   * negative, non-finite or over 10 s, or if the coordinate is out of range. One sample moves this node's coordinate by
   * at most max(`rttMs`, 50 ms) / 4, which limits the damage that a lying peer can do.
   */
  observe(peer: NodeId, theirs: Coordinate, rttMs: number): boolean
}

export function createCoordinates(random: Random): Coordinates {
  const recent = new Map<NodeId, readonly number[]>()
  let own = ORIGIN
  let adjustments: readonly number[] = []
  let observations = 0
  let resets = 0

  /** The median of the peer's last few samples, which filters out one-off delays. */
  const filtered = (peer: NodeId, rtt: number): number => {
    const samples = [...(recent.get(peer) ?? []), rtt].slice(-FILTER_SAMPLES)
    setRecent(recent, peer, samples, MAX_PEERS)
    return samples.toSorted((a, b) => a - b)[Math.floor(samples.length / 2)]!
  }

  return {
    get own() {
      return own
    },
    get observations() {
      return observations
    },
    get resets() {
      return resets
    },
    observe(peer, theirs, rttMs) {
      // Negated so that NaN is rejected too.
      if (!(rttMs >= 0 && rttMs <= 1_000 * COORDINATE_SPAN) || !isSane(theirs)) return false
      const rtt = Math.max(EPSILON_SECONDS, filtered(peer, rttMs / 1_000))
      const moved = spring(own, theirs, rtt, random)
      adjustments = [...adjustments, bounded(rtt - distance(moved, theirs), rtt)].slice(-ADJUSTMENT_SAMPLES)
      // Halve the mean error, because the peer adjusts for the other half. Divide by the full window size even before
      // the window is full, to damp the first samples.
      const adjustment = adjustments.reduce((sum, each) => sum + each, 0) / (2 * ADJUSTMENT_SAMPLES)
      own = gravitate({ ...moved, adjustment }, random)
      observations += 1
      if (!isSane(own)) {
        own = ORIGIN
        adjustments = []
        resets += 1
      }
      return true
    },
  }
}

/**
 * Clamps `off`, the measured minus the estimated round-trip time. Only a negative value needs a limit, since a positive
 * one cannot exceed `rtt`.
 */
const bounded = (off: number, rtt: number): number => Math.max(off, -Math.max(rtt, MIN_CLAMP_SECONDS))

/**
 * Applies Vivaldi's update rule, which moves `own` as if a spring joined it to `theirs`. The spring's rest length is
 * the round-trip time, and the move is weighted by the two error estimates.
 */
function spring(own: Coordinate, theirs: Coordinate, rtt: number, random: Random): Coordinate {
  const off = rtt - estimate(own, theirs)
  const weight = own.error / Math.max(EPSILON_SECONDS, own.error + theirs.error)
  const wrongness = Math.min(COORDINATE_ERROR_MAX, Math.abs(off) / rtt)
  return push(
    { ...own, error: Math.min(COORDINATE_ERROR_MAX, CE * weight * wrongness + (1 - CE * weight) * own.error) },
    theirs,
    CC * weight * bounded(off, rtt),
    random,
  )
}

/**
 * Moves a coordinate `force` seconds away from another (towards it if negative). Part of the move goes into the height.
 */
function push(own: Coordinate, other: Coordinate, force: number, random: Random): Coordinate {
  const away = own.vector.map((value, index) => value - other.vector[index]!)
  const flat = length(away)
  // If both nodes are at the same position, pick a random direction to move them apart.
  if (flat <= EPSILON_SECONDS) return { ...own, vector: shifted(own.vector, anyDirection(random), force) }
  const heights = own.height + other.height
  const whole = flat + heights
  return {
    ...own,
    vector: shifted(own.vector, away, force / whole),
    height: Math.max(MIN_HEIGHT_SECONDS, own.height + (force * heights) / whole),
  }
}

function gravitate(own: Coordinate, random: Random): Coordinate {
  return push(own, ORIGIN, -((distance(own, ORIGIN) / GRAVITY_RHO) ** 2), random)
}

const shifted = (vector: readonly number[], direction: readonly number[], by: number): readonly number[] =>
  vector.map((value, index) => value + direction[index]! * by)

function anyDirection(random: Random): readonly number[] {
  const direction = ORIGIN.vector.map(() => random.float() - 0.5)
  const size = length(direction)
  return size > EPSILON_SECONDS ? direction.map(value => value / size) : direction
}

/** Euclidean length. It cannot overflow, as components are within ±10. */
const length = (vector: readonly number[]): number => Math.sqrt(vector.reduce((sum, value) => sum + value * value, 0))

const distance = (a: Coordinate, b: Coordinate): number =>
  length(a.vector.map((value, index) => value - b.vector[index]!)) + a.height + b.height

/** The estimated round-trip time in seconds. The adjustments are ignored if they would make it negative. */
function estimate(a: Coordinate, b: Coordinate): number {
  const plain = distance(a, b)
  const adjusted = plain + a.adjustment + b.adjustment
  return adjusted > 0 ? adjusted : plain
}
