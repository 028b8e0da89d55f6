import { type NodeId, toFleetError } from '../../../protocol/index.ts'
import { type Lease, LeaseHolder, type LeaseRequest, type LeaseWish, limitsOf } from '../../../rollout/index.ts'
import { pause } from '../../base/time-limit.ts'
import { type DataControl, sinceBootMs } from '../../host/drivers/index.ts'

const TICK_MS = { changing: 50, steady: 500 }

export interface LeaseKeeperInit {
  readonly node: NodeId
  readonly control: Pick<DataControl, 'fence' | 'applyFence'>
  isInstalled(): boolean
  /** Undefined while this host does not know the ledger, or the app's plan. */
  wish(): LeaseWish | undefined
  lease(): Lease | undefined
  /** Resolves to false if the voters do not answer. */
  read(): Promise<boolean>
  propose(request: LeaseRequest): Promise<'committed' | 'refused' | 'no-quorum'>
  onError(message: string): void
}

/** Holds one app's lease on this host, and keeps the app's fence in step with it. No wait for the voters delays a stop. */
export class LeaseKeeper {
  /** Set while the app's first release on this host waits for the lease. */
  isStarting = false
  private readonly holder: LeaseHolder
  private asking: Promise<unknown> | undefined
  private applying: Promise<unknown> | undefined
  private hasStopped = false
  private lastError = ''

  constructor(private readonly init: LeaseKeeperInit) {
    this.holder = new LeaseHolder(init.node, init.control.fence.limits)
  }

  /** Ends when the app is no longer exclusive, or has left this host. */
  async run(signal: AbortSignal): Promise<void> {
    const { fence } = this.init.control
    while (!signal.aborted) {
      if (await this.step().catch(error => this.fail(error))) return
      const isSteady = this.asking === undefined && !this.isStarting && (fence.allowsRun || this.hasStopped)
      await pause(isSteady ? TICK_MS.steady : TICK_MS.changing, signal)
    }
  }

  private async step(): Promise<boolean> {
    const { node, control, isInstalled } = this.init
    const { fence } = control
    const wish = this.wish()
    // An app that has just become exclusive goes on while its first request is answered.
    if (wish?.type === 'hold' && !fence.isRequired) this.holder.limits = limitsOf(sinceBootMs(), wish.ms)
    const send = wish && this.asking === undefined ? this.question(wish) : undefined
    if (wish?.type === 'yield') await fence.close()
    else if (fence.isRequired || wish?.type === 'hold')
      await fence.extend(wish?.type === 'hold' ? this.holder.limits : fence.limits)
    if (send !== undefined) this.asking = send().finally(() => (this.asking = undefined))
    if (fence.allowsRun) this.hasStopped = false
    const wasClosed = !fence.allowsRun
    this.applying ??= control
      .applyFence()
      .then(
        () => (this.hasStopped = wasClosed && !fence.allowsRun),
        error => this.fail(error),
      )
      .finally(() => (this.applying = undefined))
    const isGone = wish?.type === 'none' ? !fence.isRequired : wish?.type === 'yield' && !isInstalled()
    if (!isGone || this.isStarting || this.asking !== undefined || this.init.lease()?.holder === node) return false
    fence.lift()
    return true
  }

  private wish(): LeaseWish | undefined {
    const wish = this.init.wish()
    if (this.init.isInstalled() || wish?.type !== 'hold') this.isStarting = false
    return wish?.type === 'hold' && !this.init.isInstalled() && !this.isStarting ? { type: 'yield' } : wish
  }

  /** Returns a function that asks the voters what is due, if anything is. */
  private question(wish: LeaseWish): (() => Promise<void>) | undefined {
    const { control, lease, read, propose } = this.init
    // The value that this host knows may be older than its lease.
    if (wish.type === 'none' && control.fence.isRequired)
      return async () => void ((await read()) && this.init.wish()?.type === 'none' && control.fence.lift())
    const request = this.holder.next(sinceBootMs(), wish, lease(), this.hasStopped || wish.type === 'none')
    return request && (async () => this.holder.answered(sinceBootMs(), request, await propose(request)))
  }

  private fail(error: unknown): false {
    const { message } = toFleetError(error)
    if (message !== this.lastError) this.init.onError(message)
    this.lastError = message
    return false
  }
}
