import type { NodeId, Plan, Statement } from '../../protocol/index.ts'
import { isLocalLedger } from '../ledger/local/ledger.ts'
import { isNewer } from '../ledger/paxos/position.ts'
import { activePhase, isForward } from '../ledger/rules/stages.ts'
import { appState } from '../ledger/state/read.ts'
import type { AppState, LedgerValue, PlanLookup } from '../ledger/state/value.ts'
import type { HostLabels } from '../placement/index.ts'
import type { Input } from './types.ts'

const UNSELECTED: HostLabels = { name: '', matches: () => false }

/** The last ledger value that a layer has seen. It can start or cancel work, but never proves a permit. */
export class LedgerCache {
  value: LedgerValue | null = null
  /** The state of the layer's app in `value`, and the plan of its rollout. */
  app: AppState | null = null
  plan: Statement<Plan> | undefined
  /** The group's newest plan, of any app. */
  newestPlan: Statement<Plan> | undefined
  plans: PlanLookup = () => undefined
  host: HostLabels = UNSELECTED
  /** The id under which the plan lists this node: its own, or that of the host whose place it has taken. */
  rosterId: NodeId
  private readonly node: NodeId
  private readonly layer: string

  constructor(node: NodeId, layer: string) {
    this.node = node
    this.rosterId = node
    this.layer = layer
  }

  observe({ value, plans, host = UNSELECTED, rosterId = this.node }: Input<'ledger'>): AppState {
    this.plans = plans
    this.host = host
    this.rosterId = rosterId
    return this.set(value)
  }

  /**
   * Returns the app's state in a quorum read. The read is not cached if it is older than the cache, or if the host has
   * switched between its local ledger and the group's since the permit was granted.
   */
  recordRead(read: LedgerValue): AppState {
    const known = this.value ?? read
    const isOutdated = isLocalLedger(known) !== isLocalLedger(read) || isNewer(known, read)
    return isOutdated ? appState(read, this.layer, this.plans) : this.set(read)
  }

  /** Looks for the plan again, since it can arrive after the value that names it. */
  findPlan(): void {
    if (this.app?.plan != null) this.plan ??= this.plans(this.app.plan)
  }

  isRollingForward(): boolean {
    return this.app !== null && isForward(activePhase(this.app))
  }

  /** Whether a plan with `coordination: local` is running for this layer. */
  hasLocalRollout(): boolean {
    return isLocalLedger(this.value) && this.plan?.body.layer === this.layer && this.isRollingForward()
  }

  private set(value: LedgerValue): AppState {
    this.value = value
    this.app = appState(value, this.layer, this.plans)
    this.plan = this.app.plan === null ? undefined : this.plans(this.app.plan)
    this.newestPlan = value.plan === null ? undefined : this.plans(value.plan)
    return this.app
  }
}
