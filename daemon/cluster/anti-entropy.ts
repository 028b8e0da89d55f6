import type { Logger } from 'pino'
import { type FleetError, type NodeId, toFleetError } from '../../protocol/index.ts'
import { whenNotBusy } from '../base/round-budget.ts'

/** A set that members copy from each other. It brings its own wire format and timing. */
export interface ReplicatedSet {
  /** What it holds, for the log. */
  readonly name: string
  /** The peers of a round, in order. `isSampling`: random peers were requested too. The default is `due`. */
  choose?(due: readonly NodeId[], isSampling: boolean): Iterable<NodeId>
  /** Reconciles the set with one peer. `isReply`: only because that peer asked first. */
  exchange(peer: NodeId, signal: AbortSignal, isReply: boolean): Promise<void>
  /** A round ends once this many peers have answered. */
  readonly maxAnswers?: number
  /** The delays before and after each round. */
  readonly gatherMs?: number
  readonly pauseMs?: number
  /** The delay before a failed round is repeated, with random peers added. Undefined gives up. */
  retryMs?(earlierFailures: number, error: FleetError): number | undefined
}

/** Runs a replicated set's rounds, one at a time. Requests that arrive meanwhile share the next round. */
export class AntiEntropy {
  private readonly stopping = new AbortController()
  private state: 'new' | 'idle' | 'busy' = 'new'
  /** The peers of the next round, each with its `isReply`. */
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

  /** Requests are held until this is called. */
  start(): this {
    this.next(0)
    return this
  }

  /** Requests a round with this peer, or else with random ones. */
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
