import type { Logger } from 'pino'
import {
  type Digest,
  isReachable,
  type Millis,
  millis,
  type Plan,
  type Random,
  type Statement,
} from '../../protocol/index.ts'
import {
  type AppState,
  failingLayers,
  hasBit,
  isOver,
  isSoaking,
  type LedgerAction,
  soakBlockers,
  soakOf,
  soakStallsAt,
  stalled,
} from '../../rollout/index.ts'
import type { MemberDirectory } from '../cluster/members/directory.ts'
import type { GroupLedgers } from '../ledger/index.ts'

/** The maximum delay of a single timer. Delays are capped because setTimeout overflows above 24 days. */
const MAX_DELAY_MS = 60 * 60_000
/**
 * How often to retry a proposal to end a soak or record a stall. Such a proposal can fail if there is no quorum or the
 * maintenance window is closed.
 */
const RETRY_MS = 30_000
const RECHECK_MS = 1_000
/** How long a soak waits for an unknown host, because a voter that has just started does not know all members yet. */
const MEMBER_SYNC_MS = 15_000
/** The maximum jitter grows by this much for each roster node, so that the nodes do not all propose at once. */
const JITTER_PER_NODE_MS = 20

/**
 * Timers that end the wait between a rollout's stages (the soak), and that pause a stalled rollout. Every voter runs
 * them, and the voter whose timer fires first proposes the change.
 */
export interface RolloutTimers {
  observe(value: AppState, plan: Statement<Plan> | undefined): void
  stop(): void
}

// `ends` and `since` below are monotonic times. The ledger's timestamps are not used because they come from other
// hosts' wall clocks: with clock skew, a soak (the wait between stages) could end immediately or last a year.
interface Soak {
  /** The ledger's `soakUntil`: when the wait before the rollout's next stage ends. */
  readonly until: Millis
  readonly ends: number
  /** When this node last saw that an updated host was down after the soak's time was up. */
  blockedAt?: number
}
interface LastProgress {
  /**
   * The ledger's `progressAt`: the wall-clock time of the rollout's last permit grant, permit release or phase change.
   */
  readonly at: Millis
  /** The monotonic time at which this node saw `progressAt` change. */
  readonly since: number
  /** The wall-clock time at `since`. */
  readonly from: Millis
}
interface Tracked {
  readonly soak: Soak
  readonly lastProgress: LastProgress
}

const isSameStep = (a: AppState, b: AppState): boolean =>
  a.progressAt === b.progressAt && a.phase === b.phase && a.soakUntil === b.soakUntil

export function createRolloutTimers(init: {
  readonly groups: Pick<GroupLedgers, 'propose'>
  readonly members: Pick<MemberDirectory, 'find' | 'down'>
  readonly now: () => Millis
  readonly random: Random
  readonly log: Logger
  /**
   * True if this node was following the ledger before the rollout began, and so sees the start of each soak (the wait
   * between stages).
   */
  readonly isWatching?: boolean
}): RolloutTimers {
  const { groups, members, now, random, log } = init
  const stopping = new AbortController()
  let timer: NodeJS.Timeout | undefined
  let last: { readonly value: AppState; readonly plan: Digest } | undefined
  let soak: Soak | undefined
  let lastProgress: LastProgress | undefined
  let proposing = false

  const propose = async (group: string, action: LedgerAction): Promise<void> => {
    if (proposing) return
    proposing = true
    await groups
      .propose(group, action, stopping.signal)
      .catch(error =>
        log.debug(
          { group, err: error, action: action.type },
          'failed to advance a rollout after its soak period, or to pause a stalled rollout; will retry',
        ),
      )
    proposing = false
  }

  /**
   * Tracks the soak's end and the last progress on the monotonic clock, so that a rollout does not count as stalled if
   * all hosts are switched off overnight. If a soak is already running when the daemon starts, its remaining time comes
   * from the wall clock, so that a restart does not reset the soak.
   */
  const track = (value: AppState, plan: Plan): Tracked => {
    const { soakUntil, progressAt } = value
    const at = performance.now()
    const whole = soakOf(value, plan)
    const left =
      soak === undefined && init.isWatching !== true ? Math.min(Math.max(soakUntil - now(), 0), whole) : whole
    if (soak?.until !== soakUntil) soak = { until: soakUntil, ends: at + left }
    // Maintenance windows need wall-clock time. Use this host's clock, or the ledger's timestamp if that is later.
    if (lastProgress?.at !== progressAt)
      lastProgress = { at: progressAt, since: at, from: millis(Math.max(progressAt, now())) }
    return { soak, lastProgress }
  }

  /**
   * Whether an updated host may be about to fail, `lateMs` after the soak was due to end. A host that was cut off waits
   * up to the plan's `deadline` to recover before it records a failure in the ledger.
   */
  const mayStillFail = ({ layer, ok, failed, permits }: AppState, plan: Plan, lateMs: number): boolean =>
    lateMs < plan.deadline + RETRY_MS &&
    plan.roster.some((node, index) => {
      if (!hasBit(ok, index) || hasBit(failed, index) || permits.some(permit => permit.node === node)) return false
      const member = members.find(node)
      if (member === undefined) return lateMs < MEMBER_SYNC_MS
      if (member.status === 'suspect' && member.class !== 'intermittent') return true
      return isReachable(member) && failingLayers(member).includes(layer)
    })

  /** Returns the action that is due after a soak's time is up, or undefined to keep waiting. */
  const afterSoak = (value: AppState, plan: Plan, tracked: Tracked): LedgerAction | undefined => {
    const { generation } = value
    const { until, ends, blockedAt } = tracked.soak
    const at = performance.now()
    if (soakBlockers(value, plan, members).length > 0) {
      tracked.soak.blockedAt = at
      const idleMs = at - Math.max(ends, tracked.lastProgress.since)
      if (value.phase === 'paused' || idleMs < plan.deadline + plan.progressDeadline) return undefined
      const reason = 'the soak cannot end while an updated host is down'
      return { type: 'stall', generation, reason, now: soakStallsAt(value, plan) }
    }
    // Give a host that has returned time to run its checks.
    const due = blockedAt === undefined ? ends : blockedAt + plan.minHealthy
    if (at < due || mayStillFail(value, plan, at - due)) return undefined
    // Send the ledger's own `soakUntil`, so that a node with a stale value cannot end a later soak.
    return { type: 'soaked', generation, now: until }
  }

  /**
   * Proposes to end the soak once its time is up, or to pause it if it is blocked. The proposal may fail for lack of a
   * quorum, so it is retried until the ledger changes.
   */
  const endSoak = (plan: Plan, tracked: Tracked): void => {
    const { ends } = tracked.soak
    const wait = Math.max(0, ends - performance.now()) + random.int(JITTER_PER_NODE_MS * plan.roster.length + 1)
    timer = setTimeout(
      () => {
        if (performance.now() < ends) return endSoak(plan, tracked)
        const { value } = last!
        const action = afterSoak(value, plan, tracked)
        timer = setTimeout(() => endSoak(plan, tracked), action === undefined ? RECHECK_MS : RETRY_MS)
        if (action !== undefined) void propose(value.group, action)
      },
      Math.min(wait, MAX_DELAY_MS),
    )
  }

  /**
   * Pauses the rollout if it makes no progress for too long. This needs a timer, as a stalled ledger sends no updates.
   */
  const awaitStall = (value: AppState, plan: Plan, current: LastProgress): void => {
    if (isOver(value.phase) || value.phase === 'paused') return
    const stalledFor = (): number => performance.now() - current.since
    const timeoutMs = plan.deadline + plan.progressDeadline
    const left = timeoutMs - stalledFor()
    const wait = (left > 0 ? left : RETRY_MS) + random.int(JITTER_PER_NODE_MS * plan.roster.length + 1)
    timer = setTimeout(
      () => {
        const at = millis(Math.ceil(current.from + stalledFor()))
        const reason = stalledFor() < timeoutMs ? undefined : stalled(value, plan, at)
        if (reason !== undefined)
          void propose(value.group, { type: 'stall', generation: value.generation, reason, now: at })
        awaitStall(value, plan, current)
      },
      Math.min(wait, MAX_DELAY_MS),
    )
  }

  return {
    observe(value, plan) {
      // Keep the running timer if this rollout has not changed, as with a repeated value or a write for another app.
      const isUnchanged = last !== undefined && last.plan === plan?.id && isSameStep(last.value, value)
      last = plan && { value, plan: plan.id }
      if (isUnchanged) return
      clearTimeout(timer)
      if (plan === undefined || stopping.signal.aborted) return
      const tracked = track(value, plan.body)
      if (isSoaking(value)) endSoak(plan.body, tracked)
      else awaitStall(value, plan.body, tracked.lastProgress)
    },
    stop() {
      stopping.abort()
      clearTimeout(timer)
    },
  }
}
