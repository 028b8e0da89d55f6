import { budgetOf, capabilitiesOfVoters, type Plan } from '../../protocol/index.ts'
import {
  type AppState,
  isOver,
  isSoaking,
  type LedgerValue,
  type Presence,
  rolloutsIn,
  skippable,
} from '../../rollout/index.ts'
import { wallClock } from '../base/clock.ts'
import { whenNotBusy } from '../base/round-budget.ts'
import { timeLimit } from '../base/time-limit.ts'
import type { NodeContext } from '../cluster/node-context.ts'
import type { Ledger } from '../ledger/index.ts'
import { watchForLostRuns } from './jobs/lost-runs.ts'
import { createDataRecorder } from './placement/data-recorder.ts'
import { createFailover } from './placement/failover.ts'
import type { MemoryLimits } from './placement/memory-limits.ts'
import { createReclaimer } from './reclaimer.ts'
import { createRolloutTimers, type RolloutTimers } from './rollout-timers.ts'

const PROPOSE_TIMEOUT_MS = 5_000
/** The maximum number of skipped hosts named in a log entry. */
const MAX_NAMED = 20

/**
 * The background tasks of a ledger voter. The voter ends a rollout stage's soak period when it is due, and pauses
 * stalled rollouts. For lost hosts, it skips their updates, frees their permits, ends their job runs and moves their
 * replicas. It also records which hosts have each app's data.
 */
export interface VoterDuties {
  observe(value: LedgerValue): void
  stop(): void
}

export function createVoterDuties(
  node: NodeContext,
  ledger: Ledger,
  presence: (plan: Plan) => Presence,
  memory?: MemoryLimits,
): VoterDuties {
  const { network, directory: members, random, log } = node
  const failover = createFailover(node, ledger, memory)
  const dataRecorder = createDataRecorder(node, ledger)
  const reclaimer = createReclaimer(node, ledger)
  const lostRuns = watchForLostRuns(node, ledger)
  /** The timers of each active rollout, keyed by group and then by app. */
  const timers = new Map<string, Map<string, RolloutTimers>>()
  /** The plans that have a `skip` proposal in flight. A `skip` makes a rollout stop waiting for hosts that are gone. */
  const skipping = new Set<Plan>()
  let isStopped = false

  /**
   * Whether this node runs a group's rollout timers. Normally only voters do. But a voter on fleetd 0.1 runs timers
   * only for the group that it belongs to, so if any voter has that version, the group's members run the timers too.
   */
  function runsTimers({ group, voters }: LedgerValue): boolean {
    if (voters.includes(network.self)) return true
    return group === node.labels().group && !capabilitiesOfVoters(voters, members).allHave('runsTimersOfOtherGroups')
  }

  /**
   * Replaces a rollout's last progress time with the group's, so that it does not count as stalled while it waits for
   * other rollouts that are advancing. This applies to system images, and to all apps if the policy caps the group's
   * budget. A soak waits for no other rollout.
   */
  function withSharedProgress(app: AppState, { group, progressAt }: LedgerValue): AppState {
    const isSystem = members.isSystem(group, app.layer)
    const isCapped = budgetOf(node.trust.demand().policy, group, 1) !== undefined
    return (isSystem || isCapped) && !isSoaking(app) ? { ...app, progressAt } : app
  }

  function runTimers(group: string, rollouts: readonly AppState[]): void {
    const before = timers.get(group)
    const running = new Map<string, RolloutTimers>()
    for (const app of rollouts) {
      const init = { groups: ledger, members, now: wallClock, random, log, isWatching: before !== undefined }
      running.set(app.layer, before?.get(app.layer) ?? createRolloutTimers(init))
      running.get(app.layer)!.observe(app, ledger.plans.get(app.plan!))
    }
    for (const [layer, ended] of before ?? []) if (!running.has(layer)) ended.stop()
    timers.set(group, running)
  }

  /**
   * Proposes skipping the hosts that are gone. It needs no timer, because it runs for each ledger value, and one
   * arrives every few seconds during a rollout.
   */
  function skipAbsent(app: AppState): void {
    const { group, generation } = app
    const plan = ledger.plans.get(app.plan!)?.body
    if (isStopped || plan === undefined || skipping.has(plan)) return
    const nodes = skippable(app, plan).filter(presence(plan).isGone)
    if (nodes.length === 0) return
    skipping.add(plan)
    ledger
      .propose(group, { type: 'skip', nodes, generation, now: wallClock() }, timeLimit(PROPOSE_TIMEOUT_MS))
      .then(({ type }) => {
        const names = nodes.slice(0, MAX_NAMED).map(id => members.find(id)?.name ?? id)
        if (type === 'committed')
          log.info(
            { group, generation, nodes: names },
            `rollout generation ${generation} skipped hosts that are gone and continued without them`,
          )
      })
      .catch(error => log.debug({ group, err: error }, 'failed to skip absent hosts in a rollout; will retry'))
      .finally(() => skipping.delete(plan))
  }

  function stopTimers(group: string): void {
    for (const each of timers.get(group)?.values() ?? []) each.stop()
    timers.delete(group)
  }

  return {
    observe(value) {
      if (isStopped || !runsTimers(value)) return stopTimers(value.group)
      const active = rolloutsIn(value, ledger.plans.get).filter(({ phase }) => !isOver(phase))
      if (value.voters.includes(network.self)) for (const app of active) whenNotBusy(() => skipAbsent(app))
      runTimers(
        value.group,
        active.map(app => withSharedProgress(app, value)),
      )
      failover.observe(value)
      dataRecorder.observe(value)
      reclaimer.observe(value)
      lostRuns.observe(value)
    },
    stop() {
      isStopped = true
      failover.stop()
      dataRecorder.stop()
      reclaimer.stop()
      lostRuns.stop()
      for (const group of timers.keys()) stopTimers(group)
    },
  }
}
