import { isPinned } from '../../../protocol/index.ts'
import { type App, appsOf, canVacate, isStopped, type LedgerValue, majorityOf } from '../../../rollout/index.ts'
import { pause, timeLimit } from '../../base/time-limit.ts'
import type { NodeContext } from '../../cluster/node-context.ts'
import type { AppData } from '../../data/index.ts'
import { labelsOf } from '../host-labels.ts'
import type { LayerView } from '../layer/layer.ts'
import type { RequirementsCache } from './requirements.ts'

const POLL_MS = 100
const RETRY_MS = 10_000
const MIB = 1024 * 1024
const DRAIN_TIMEOUT_MS = 300_000
/**
 * How long a leaving host waits for its replicas to move. The whole leave is limited to three minutes, which must also
 * cover handing off ledger votes and stopping programs.
 */
const LEAVE_TIMEOUT_MS = 60_000
/**
 * How long to keep waiting when no other host seems able to take a replica. A host may be unavailable only briefly,
 * such as after a suspicion or a daemon restart.
 */
const STALL_MS = 5_000

/** Keeps a draining or leaving host in service until the ledger voters have moved its replicas to other hosts. */
export interface Evacuation {
  /** The apps whose replica on this host can move elsewhere, or has already moved and is being stopped. */
  pending(): string[]
  /** Waits, with a timeout, for the replicas to move. The voters start moving them when they see the drain permit. */
  beforeDrain(signal: AbortSignal): Promise<void>
  /**
   * Makes the health report say that the host is leaving (see `reason`), then waits, with a timeout, for its replicas
   * to move.
   */
  beforeLeave(): Promise<void>
  /**
   * Moves the apps that leave only with their data, which has no time limit. Returns those that no host can take.
   * Throws if a move fails.
   */
  moveData(signal?: AbortSignal): Promise<string[]>
  /** The apps that `moveData` has not moved yet, and how far it is. */
  dataProgress(): { readonly apps: string[]; readonly text: string }
  /** Like `beforeLeave`, for a host whose disk is about to be deleted. It waits until no data would be lost with that. */
  beforeRetirement(): Promise<void>
  /** Undoes `beforeLeave`: the host stops reporting that it is leaving. */
  stay(): void
  /**
   * Returns the text that tells other members that this host is leaving. It is sent as the health report's drain
   * reason, because every fleetd version reads that field, and setting it leaves the host's services advertised.
   */
  reason(): string | undefined
}

export interface EvacuationInit {
  /** The last known ledger value of this host's group. */
  value(): LedgerValue | undefined
  readonly layers: readonly Pick<LayerView, 'name' | 'status'>[]
  readonly requirements: RequirementsCache
  data(): Pick<AppData, 'departures' | 'activities'>
  /** Called when `reason` has changed. */
  onChange(): void
}

export function createEvacuation(
  { network: { self }, directory, now, log }: Pick<NodeContext, 'network' | 'directory' | 'now' | 'log'>,
  init: EvacuationInit,
): Evacuation {
  let reason: string | undefined
  let leaving = new AbortController()
  const statusOf = ({ layer }: App) => init.layers.find(({ name }) => name === layer)?.status()
  const movableIn = (value: LedgerValue): App[] =>
    appsOf(value).filter(
      app => app.assignment !== null && !isPinned(app.placement) && !isStopped(app) && statusOf(app)?.digest != null,
    )

  function pending(): string[] {
    const value = init.value()
    if (value === undefined || directory.find(self)?.status === 'left') return []
    const live = value.voters.filter(voter => ['alive', 'suspect'].includes(directory.find(voter)?.status ?? ''))
    const hasQuorum = live.length >= majorityOf(value.voters.length)
    const view = {
      value,
      members: directory.all(),
      labelsOf,
      requirements: init.requirements,
      now: now(),
      watchingSince: now(),
    }
    const isMoving = (app: App): boolean =>
      app.assignment?.includes(self) ? hasQuorum && canVacate(view, app, self) : statusOf(app)?.state === 'draining'
    return movableIn(value)
      .filter(isMoving)
      .map(({ layer }) => layer)
  }

  /** Loads the apps' requirements, so that the evacuation does not wait for a replica that fits on no other host. */
  async function loadRequirements(): Promise<void> {
    const value = init.value()
    if (value !== undefined) await init.requirements.load(value)
  }

  /** Waits for this host's replicas to move, and resolves to true if all of them did. */
  async function untilMoved(limit: AbortSignal): Promise<boolean> {
    await loadRequirements()
    log.info(
      { apps: pending(), event: 'evacuating' },
      'keeping this host in service until its replicas are running on other hosts',
    )
    let apps: string[] | undefined
    for (let seenAt = now(); !limit.aborted && now() - seenAt < STALL_MS; await pause(POLL_MS, limit)) {
      const value = init.value()
      apps = value && movableIn(value).map(({ layer }) => layer)
      if (apps?.length === 0) return true
      if (pending().length > 0) seenAt = now()
    }
    log.warn({ apps }, "gave up waiting for this host's replicas to move to other hosts")
    return false
  }

  function announce(next: string | undefined): void {
    reason = next
    init.onChange()
  }

  async function beforeLeave(): Promise<void> {
    if (pending().length === 0) return
    announce('the host is leaving the fleet')
    // Keep reporting that the host is leaving while it has any replica, or the voters would assume it is back in
    // service.
    if (await untilMoved(timeLimit(LEAVE_TIMEOUT_MS))) announce(undefined)
  }

  async function moveData(signal = leaving.signal): Promise<string[]> {
    const staying = await init.data().departures.evacuate(signal)
    if (staying.length > 0)
      log.warn({ apps: staying }, `no other host can take ${staying.join(', ')}; the data stays here`)
    return staying
  }

  return {
    pending,
    beforeLeave,
    moveData,
    async beforeDrain(signal) {
      await untilMoved(timeLimit(DRAIN_TIMEOUT_MS, signal))
    },
    dataProgress() {
      const apps = init.data().departures.withData()
      const {
        step = 'waiting',
        bytes,
        totalBytes,
      } = init
        .data()
        .activities()
        .find(({ app }) => apps.includes(app))?.progress ?? {}
      const amount = bytes && totalBytes && ` (${Math.floor(bytes / MIB)} of ${Math.ceil(totalBytes / MIB)} MiB)`
      return { apps, text: `${step}${amount || ''}` }
    },
    async beforeRetirement() {
      for (const { signal } = leaving; !signal.aborted; await pause(RETRY_MS, signal))
        try {
          await moveData()
          const left = init.data().departures.atRisk()
          if (left.length === 0) return await beforeLeave()
          log.error(`this host is not replaced while it has the data of ${left.join(', ')}; move or undeploy that app`)
        } catch (error) {
          log.error({ err: error }, 'this host cannot be replaced until its data has moved; retrying')
        }
    },
    stay() {
      leaving.abort()
      leaving = new AbortController()
      announce(undefined)
    },
    reason: () => reason,
  }
}
