import { type App, appsOf, type LedgerValue, majorityOf } from '../../../rollout/index.ts'
import { pause, timeLimit } from '../../base/time-limit.ts'
import type { NodeContext } from '../../cluster/node-context.ts'
import { labelsOf } from '../host-labels.ts'
import type { LayerView } from '../layer/layer.ts'
import { canVacate } from './hosts.ts'
import type { MemoryLimits } from './memory-limits.ts'

const POLL_MS = 100
const DRAIN_TIMEOUT_MS = 300_000
/** A daemon that leaves has three minutes in all, and has yet to hand off its votes and stop its programs. */
const LEAVE_TIMEOUT_MS = 60_000
/** A move that has begun may look impossible for a moment: a host is suspect, or this daemon has just restarted. */
const STALL_MS = 5_000

/** Keeps a host that is drained or leaves in service until its replicas serve elsewhere. The voters move them. */
export interface Evacuation {
  /** The apps whose replica can move to another host, or has moved and is being stopped here. */
  pending(): string[]
  /** Waits for the moves, for a limited time. The drain's permit is what asks the voters for them. */
  beforeDrain(signal: AbortSignal): Promise<void>
  /** Asks for the moves through `reason`, and waits for them for a limited time. */
  beforeLeave(): Promise<void>
  /** Calls off `beforeLeave`. */
  stay(): void
  /** The health report carries this as the reason of a drain. Every release reads that, and it withdraws no service. */
  reason(): string | undefined
}

export interface EvacuationInit {
  /** The last known value of this host's group. */
  value(): LedgerValue | undefined
  readonly layers: readonly Pick<LayerView, 'name' | 'status'>[]
  readonly memory: MemoryLimits
  /** Called when `reason` has changed. */
  onChange(): void
}

export function createEvacuation(
  { network: { self }, directory, now, log }: Pick<NodeContext, 'network' | 'directory' | 'now' | 'log'>,
  init: EvacuationInit,
): Evacuation {
  let reason: string | undefined
  const statusOf = ({ layer }: App) => init.layers.find(({ name }) => name === layer)?.status()
  const movableIn = (value: LedgerValue): App[] =>
    appsOf(value).filter(
      app => app.assignment !== null && app.placement?.failover != null && statusOf(app)?.digest != null,
    )

  function pending(): string[] {
    const value = init.value()
    if (value === undefined || directory.find(self)?.status === 'left') return []
    const live = value.voters.filter(voter => ['alive', 'suspect'].includes(directory.find(voter)?.status ?? ''))
    const hasQuorum = live.length >= majorityOf(value.voters.length)
    const view = { value, members: directory.all(), labelsOf, memory: init.memory, now: now(), watchingSince: now() }
    const isMoving = (app: App): boolean =>
      app.assignment?.includes(self) ? hasQuorum && canVacate(view, app, self) : statusOf(app)?.state === 'draining'
    return movableIn(value)
      .filter(isMoving)
      .map(({ layer }) => layer)
  }

  /** Without the limits, a replica that fits nowhere would be waited for. */
  async function loadLimits(): Promise<void> {
    const value = init.value()
    if (value !== undefined) await init.memory.load(value)
  }

  /** Resolves with whether every replica has moved. */
  async function untilMoved(limit: AbortSignal): Promise<boolean> {
    await loadLimits()
    log.info({ apps: pending(), event: 'evacuating' }, "serving until this host's replicas run on other hosts")
    let apps: string[] | undefined
    for (let seenAt = now(); !limit.aborted && now() - seenAt < STALL_MS; await pause(POLL_MS, limit)) {
      const value = init.value()
      apps = value && movableIn(value).map(({ layer }) => layer)
      if (apps?.length === 0) return true
      if (pending().length > 0) seenAt = now()
    }
    log.warn({ apps }, 'no longer waiting for replicas that have not moved to other hosts')
    return false
  }

  function announce(next: string | undefined): void {
    reason = next
    init.onChange()
  }

  return {
    pending,
    async beforeDrain(signal) {
      await untilMoved(timeLimit(DRAIN_TIMEOUT_MS, signal))
    },
    async beforeLeave() {
      if (pending().length === 0) return
      announce('it is leaving the fleet')
      // While a replica is still here, the voters would take the end of the announcement for a return to service.
      if (await untilMoved(timeLimit(LEAVE_TIMEOUT_MS))) announce(undefined)
    },
    stay: () => announce(undefined),
    reason: () => reason,
  }
}
