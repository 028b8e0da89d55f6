import type { Logger } from 'pino'
import { fields, type Millis, millis, type NodeId } from '../../protocol/index.ts'
import { span } from '../../protocol/input/duration.ts'
import { pause, timeLimit, unlessAborted } from '../base/time-limit.ts'
import type { Network } from '../network/index.ts'
import { defineRpc, EMPTY, message } from '../network/rpc/define.ts'

/** The RPC service that reports the host's clock. fleetd 0.3 and older lack it. */
const WALL_CLOCK = defineRpc('wall-clock', { request: EMPTY, response: message(fields.time, 16) })
const MAX_ASKED = 4
const REQUEST_TIMEOUT_MS = 4_000
/** How long a ledger write waits for a comparison. */
const WAIT_MS = 500
const DISPUTE_POLL_MS = 200
/** Clocks that differ by less than this agree. */
const TOLERANCE_MS = 5_000
/** How long a comparison holds, if it confirmed the host's clock and if it did not. */
const VALID_MS = { confirmed: 10 * 60_000, other: 2_000 }
/** How long a restarted daemon waits for enough neighbours before it relies on the host's clock. */
const STARTUP_MS = 20_000

/**
 * Returns the offset that a majority of the clocks agree on, or undefined if they do not. `others` are relative to the
 * host's clock, which is counted too, and wins if it is among the majority.
 */
function agreedOffset(others: readonly number[]): number | undefined {
  const all = [0, ...others]
  return all.find(one => 2 * all.filter(other => Math.abs(other - one) < TOLERANCE_MS).length > all.length)
}

export interface FleetClockInit {
  readonly network: Pick<Network, 'serve' | 'request'>
  /** Neighbours that are alive, in random order. Unless it is urgent, those on a metered link may be left out. */
  readonly peers: (isUrgent: boolean) => readonly NodeId[]
  /** Whether this node had neighbours before it restarted. */
  readonly expectsPeers: boolean
  readonly wall: () => Millis
  readonly monotonic: () => number
  readonly log: Pick<Logger, 'warn'>
}

/**
 * The time for job schedules and the ledger's timestamps: the host's clock, unless its neighbours outvote it. They are
 * asked only while the time is being read. Expiry uses the trusted clock, which no neighbour can move forward.
 */
export class FleetClock {
  private readonly startedAt: number
  /** The last comparison. `wall` is the host's clock at the monotonic time `at`. */
  private last: { readonly at: number; readonly wall: number; readonly offset: number; readonly isAgreed: boolean }
  private hasCompared = false
  /** Whether the neighbours that last answered left the clocks split. */
  private isSplit = false
  private comparing: Promise<void> | undefined

  /** Registers an RPC service, so call it before the network starts. */
  constructor(private readonly init: FleetClockInit) {
    this.startedAt = init.monotonic()
    this.last = { at: this.startedAt, wall: init.wall(), offset: 0, isAgreed: false }
    WALL_CLOCK.serve(init.network, () => init.wall())
  }

  readonly now = (): Millis => {
    const offset = this.offset()
    const validMs = this.last.isAgreed && offset === 0 && this.last.offset === 0 ? VALID_MS.confirmed : VALID_MS.other
    if (this.init.monotonic() - this.last.at >= validMs) void this.compare()
    return millis(this.init.wall() + offset)
  }

  /** How far this clock is ahead of the host's. If that one jumps, this one keeps its pace until the next comparison. */
  offset(): number {
    const offset = Math.round(this.last.offset - this.jump())
    return Math.abs(offset) < TOLERANCE_MS ? 0 : offset
  }

  /** Asks the neighbours if the time is in doubt. Resolves to false while more of them may be about to answer. */
  async confirm(): Promise<boolean> {
    const { expectsPeers, monotonic } = this.init
    const isInDoubt = (): boolean => !this.hasCompared || this.hasJumped()
    if (isInDoubt() || (!this.last.isAgreed && monotonic() - this.last.at >= VALID_MS.other))
      await unlessAborted(this.compare(), timeLimit(WAIT_MS))
    if (isInDoubt()) return false
    return this.last.isAgreed || !expectsPeers || monotonic() - this.startedAt >= STARTUP_MS
  }

  /**
   * Like `confirm`, but waits for more neighbours while those so far, or the time that a member has `claimed`, say that
   * this clock is wrong.
   */
  async settle(signal: AbortSignal, claimed?: Millis): Promise<void> {
    const isContradicted = claimed !== undefined && Math.abs(claimed - this.now()) >= TOLERANCE_MS
    while (!(await this.confirm()) && (isContradicted || this.isSplit) && !signal.aborted) {
      await pause(DISPUTE_POLL_MS, signal)
      void this.compare()
    }
  }

  /** How far the host's clock was moved since the last comparison. */
  private jump(): number {
    return this.init.wall() - this.last.wall - (this.init.monotonic() - this.last.at)
  }

  private hasJumped(): boolean {
    return Math.abs(this.jump()) >= TOLERANCE_MS
  }

  private compare(): Promise<void> {
    const peers = this.init.peers(this.hasJumped()).slice(0, MAX_ASKED)
    this.comparing ??= Promise.all(peers.map(peer => this.ask(peer))).then(answers => {
      this.comparing = undefined
      this.hasCompared = true
      this.count(answers.flat())
    })
    return this.comparing
  }

  /** Returns a peer's clock relative to the monotonic clock, or nothing if it does not answer. */
  private async ask(peer: NodeId): Promise<number[]> {
    const { network, monotonic } = this.init
    const asked = monotonic()
    try {
      const time = await WALL_CLOCK.call(network, peer, undefined, timeLimit(REQUEST_TIMEOUT_MS))
      // A reply is stale if this process was paused before it could read it.
      return monotonic() - asked < TOLERANCE_MS ? [time - monotonic()] : []
    } catch {
      return []
    }
  }

  private count(answers: readonly number[]): void {
    const [at, wall, before] = [this.init.monotonic(), this.init.wall(), this.offset()]
    const others = answers.map(answer => answer + at - wall)
    if (others.length === 0) {
      // Neighbours that are away or busy say nothing new about a clock that has kept its pace.
      this.last = this.hasJumped() ? { at, wall, offset: 0, isAgreed: false } : { ...this.last, at, wall }
      return
    }
    // If the clocks are split, as two can be, the time that was kept so far decides.
    const agreed = agreedOffset(others) ?? (before === 0 ? undefined : agreedOffset([...others, before]))
    if (agreed && this.last.offset === 0)
      this.init.log.warn(
        { event: 'clock-outvoted', aheadMs: -Math.round(agreed) },
        `this host's clock is ${span(Math.abs(agreed))} ${agreed < 0 ? 'ahead of' : 'behind'} its neighbours', so jobs follow theirs; enable NTP`,
      )
    this.isSplit = agreed === undefined
    this.last = { at, wall, offset: agreed ?? 0, isAgreed: agreed !== undefined }
  }
}
