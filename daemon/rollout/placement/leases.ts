// Runs a `LeaseKeeper` for each exclusive app of this host.
import { FleetError } from '../../../protocol/index.ts'
import { type App, appsOf, isOver, type LeaseWish, leaseWishOf } from '../../../rollout/index.ts'
import { pause, timeLimit } from '../../base/time-limit.ts'
import type { NodeContext } from '../../cluster/node-context.ts'
import type { Driver } from '../../host/drivers/index.ts'
import type { Ledger } from '../../ledger/index.ts'
import { LeaseKeeper } from './lease-keeper.ts'

const POLL_MS = 20
const TIMEOUT_MS = 3_000

export class Leases {
  private readonly keepers = new Map<string, LeaseKeeper>()
  private readonly stopping = new AbortController()

  constructor(
    private readonly node: Pick<NodeContext, 'labels' | 'network' | 'log'>,
    private readonly ledger: Pick<Ledger, 'known' | 'read' | 'propose' | 'plans' | 'subscribe'>,
    private readonly drivers: ReadonlyMap<string, Driver>,
  ) {}

  start(): void {
    this.ledger.subscribe(() => this.follow())
    this.follow()
  }

  /** The guards stay, and end the apps unless another daemon renews their leases in time. */
  stop(): void {
    this.stopping.abort()
  }

  /** Call before an app's first release on this host starts. Throws if the app turns out to be another host's. */
  async admit(app: string, onWait: (reason: string) => void, signal: AbortSignal): Promise<void> {
    const driver = this.drivers.get(app)
    const fence = driver?.dataControl?.fence
    for (let isClosed = false; fence !== undefined; await pause(POLL_MS, signal)) {
      signal.throwIfAborted()
      const wish = this.wishOf(app)?.type
      if (wish === 'none' ? !fence.isRequired : isClosed && fence.isRequired && fence.allowsRun) return
      if (wish === 'yield') throw new FleetError('conflict', 'it is exclusive, and is to run on another host')
      if (wish === 'hold' && !(isClosed && fence.isRequired)) await fence.close()
      isClosed ||= wish === 'hold'
      this.keeperOf(app, driver!).isStarting = true
      onWait('waiting for its lease, which another host may still hold')
    }
  }

  private get apps(): readonly App[] | undefined {
    const value = this.ledger.known(this.node.labels().group)
    return value && appsOf(value)
  }

  private wishOf(name: string): LeaseWish | undefined {
    const { ledger, node } = this
    const value = ledger.known(node.labels().group)
    const app = this.apps?.find(({ layer }) => layer === name)
    // A host that knows no ledger can only be installing from a local plan, which has no placement.
    if (value === undefined) return this.drivers.get(name)?.dataControl?.fence.isRequired ? undefined : { type: 'none' }
    if (app === undefined) return { type: 'none' }
    const isPlanKnown = isOver(app.phase) || ledger.plans.get(app.plan!) !== undefined
    return isPlanKnown ? leaseWishOf(app, value.permits, ledger.plans.get, node.network.self) : undefined
  }

  private follow(): void {
    const isExclusive = ({ placement, plan }: App): boolean =>
      placement?.exclusive === true ||
      (plan !== null && this.ledger.plans.get(plan)?.body.placement?.exclusive === true)
    const exclusive = new Set(this.apps?.filter(isExclusive).map(({ layer }) => layer))
    for (const [app, driver] of this.drivers) {
      const isNew = exclusive.has(app) && driver.current().digest !== undefined && this.wishOf(app)?.type !== 'none'
      if (driver.dataControl !== undefined && (driver.dataControl.fence.isRequired || isNew)) this.keeperOf(app, driver)
    }
  }

  private keeperOf(app: string, driver: Driver): LeaseKeeper {
    const running = this.keepers.get(app)
    if (running !== undefined) return running
    const { ledger, node, stopping } = this
    const limit = (): AbortSignal => timeLimit(TIMEOUT_MS)
    const keeper = new LeaseKeeper({
      node: node.network.self,
      control: driver.dataControl!,
      isInstalled: () => driver.current().digest !== undefined,
      wish: () => this.wishOf(app),
      lease: () => this.apps?.find(({ layer }) => layer === app)?.lease,
      read: async () => (await ledger.read(node.labels().group, limit()).catch(() => null)) !== null,
      propose: request =>
        ledger.propose(node.labels().group, { type: 'lease', app, node: node.network.self, ...request }, limit()).then(
          ({ type }) => type,
          () => 'no-quorum',
        ),
      onError: message => node.log.error({ layer: app }, `cannot keep the lease of ${app}: ${message}`),
    })
    this.keepers.set(app, keeper)
    void keeper.run(stopping.signal).finally(() => this.keepers.delete(app))
    return keeper
  }
}
