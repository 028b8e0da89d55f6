import type { Logger } from 'pino'
import { type FleetError, type NodeId, toFleetError } from '../../protocol/index.ts'
import { whenNotBusy } from '../base/round-budget.ts'

/** A set that members synchronize with each other. Each implementation defines its own wire format and timing. */
export interface ReplicatedSet {
  /** The set's name in log messages. */
  readonly name: string
  /**
   * Picks the peers to sync with in a round. The default is `due`, the peers for which a sync was requested. If
   * `isSampling` is true, the result should also include random peers.
   */
  choose?(due: readonly NodeId[], isSampling: boolean): Iterable<NodeId>
  /** Reconciles the set with one peer. `isReply` is true if the only trigger was a sync request from that peer. */
  exchange(peer: NodeId, signal: AbortSignal, isReply: boolean): Promise<void>
  /** A round ends once this many peers have answered. */
  readonly maxAnswers?: number
  /** `gatherMs` is the delay before each sync round, and `pauseMs` the delay after it. */
  readonly gatherMs?: number
  readonly pauseMs?: number
  /**
   * Returns the delay before retrying a failed round, or undefined to give up. Retries add random peers to the round.
   */
  retryMs?(earlierFailures: number, error: FleetError): number | undefined
}

/** Runs a replicated set's sync rounds, one at a time. Requests made during a round are batched into the next. */
export class AntiEntropy {
  private readonly stopping = new AbortController()
  private state: 'new' | 'idle' | 'busy' = 'new'
  /** The peers to sync with in the next round. The value is true if only the peer's own request triggered the sync. */
  private due = new Map<NodeId, boolean>()
  private isSampling = false
  private running: Promise<void> | undefined

  constructor(
    private readonly set: ReplicatedSet,
    private readonly log: Logger,
  ) {}

  get isBusy(): boolean {
    return this.state === 'busy'
  }

  /** Starts running sync rounds. Sync requests made before this call are queued. */
  start(): this {
    this.next(0)
    return this
  }

  /** Schedules a sync with `peer`, or with random peers if none is given. */
  request(peer?: NodeId, { isReply = false } = {}): void {
    if (peer === undefined) this.isSampling = true
    else this.due.set(peer, isReply && (this.due.get(peer) ?? true))
    if (this.state === 'idle') this.next(0)
  }

  async stop(): Promise<void> {
    this.stopping.abort()
    await this.running
  }

  private next(failures: number): void {
    this.state = this.isSampling || this.due.size > 0 ? 'busy' : 'idle'
    if (!this.isBusy) return
    after(this.set.gatherMs, () => {
      whenNotBusy(() => {
        if (!this.stopping.signal.aborted) this.running = this.round(failures)
      })
    })
  }

  private async round(failures: number): Promise<void> {
    const { set, due, isSampling } = this
    this.due = new Map()
    this.isSampling = false
    let answers = 0
    let failure: FleetError | undefined
    for (const peer of set.choose?.([...due.keys()], isSampling) ?? due.keys()) {
      if (this.stopping.signal.aborted) return
      try {
        await set.exchange(peer, this.stopping.signal, due.get(peer) ?? false)
        if (++answers === set.maxAnswers) break
      } catch (error) {
        failure = toFleetError(error)
        this.log.debug({ peer, reason: failure.message }, `failed to sync ${set.name} with a peer`)
      }
    }
    const retryMs = failure && set.retryMs?.(failures++, failure)
    if (retryMs !== undefined) {
      this.due = new Map([...due, ...this.due])
      this.isSampling = true
    }
    after(retryMs ?? set.pauseMs, () => this.next(failures))
  }
}

function after(delayMs: number | undefined, then: () => void): void {
  if (delayMs === undefined) then()
  else setTimeout(then, delayMs).unref()
}
