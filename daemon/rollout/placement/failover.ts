import type { Millis, NodeId } from '../../../protocol/index.ts'
import { appsOf, type LedgerValue, majorityOf, reassignment } from '../../../rollout/index.ts'
import { pause, timeLimit } from '../../base/time-limit.ts'
import type { NodeContext } from '../../cluster/node-context.ts'
import type { Ledger } from '../../ledger/index.ts'
import { compileSelectors, isCompiled, labelsOf } from '../host-labels.ts'
import type { MemoryLimits } from './memory-limits.ts'

const INTERVAL_MS = 500
/** After a longer gap between two rounds, this voter was suspended or its clock has jumped. */
const MAX_GAP_MS = 10_000
const PROPOSE_TIMEOUT_MS = 5_000
/**
 * Each live voter waits this much longer than the previous one before it moves a replica, so that voters with different
 * member lists do not race.
 */
const TURN_MS = 2_000

/** Runs on ledger voters. Moves replicas off hosts that are lost, drained, overcommitted or outside the placement. */
export interface Failover {
  observe(value: LedgerValue): void
  stop(): void
}

export function createFailover(
  { network, directory, now, log }: Pick<NodeContext, 'network' | 'directory' | 'now' | 'log'>,
  ledger: Pick<Ledger, 'known' | 'propose'>,
  memory?: MemoryLimits,
): Failover {
  const stopping = new AbortController()
  const { signal } = stopping
  const watched = new Set<string>()
  const isResponsible = (value: LedgerValue | undefined): value is LedgerValue =>
    value?.voters.includes(network.self) === true && appsOf(value).some(({ assignment }) => assignment !== null)
  const namesOf = (nodes: readonly NodeId[]): string =>
    nodes.map(node => directory.find(node)?.name ?? node).join(', ') || 'no host'

  /**
   * Proposes the replica moves that have been needed for at least `delayMs`. `dueSince` records, for each app, when a
   * move first became necessary.
   */
  async function moveReplicas(
    value: LedgerValue,
    watchingSince: Millis,
    delayMs: number,
    dueSince: Map<string, Millis>,
  ): Promise<void> {
    const { group } = value
    await memory?.load(value)
    await compileSelectors(appsOf(value).map(({ placement }) => placement?.tags ?? []))
    let latest = value
    for (const app of appsOf(value)) {
      const { layer, placement, assignment: from } = app
      // Skip the app if the selector cache was cleared during an await: an uncompiled selector would match no host.
      if (placement !== null && !isCompiled(placement.tags)) continue
      const view = { value: latest, members: directory.all(), labelsOf, memory, now: now(), watchingSince }
      const to = reassignment(view, app)
      if (to === undefined || from === null) {
        dueSince.delete(layer)
        continue
      }
      if (!dueSince.has(layer)) dueSince.set(layer, now())
      if (now() - dueSince.get(layer)! < delayMs) continue
      dueSince.delete(layer)
      const outcome = await ledger.propose(
        group,
        { type: 'assign', app: layer, placement, from, to },
        timeLimit(PROPOSE_TIMEOUT_MS, signal),
      )
      if (outcome.type !== 'committed') continue
      latest = outcome.value
      log.info(
        { group, app: layer, event: 'reassigned' },
        `${layer} is now assigned to ${namesOf(to)}, instead of ${namesOf(from)}`,
      )
    }
  }

  async function watch(group: string): Promise<void> {
    const dueSince = new Map<string, Millis>()
    let watchingSince = now()
    let lookedAt = watchingSince
    for (; !signal.aborted; await pause(INTERVAL_MS, signal)) {
      const value = ledger.known(group)
      if (!isResponsible(value)) break
      const live = value.voters.filter(voter => directory.find(voter)?.status === 'alive')
      // Restart the failover timer while a majority of the voters is unreachable. This voter may be partitioned, in
      // which case every other host would appear to be down.
      if (live.length < majorityOf(value.voters.length) || now() - lookedAt > MAX_GAP_MS) watchingSince = now()
      else
        await moveReplicas(value, watchingSince, TURN_MS * live.indexOf(network.self), dueSince).catch(error =>
          log.debug({ group, err: error }, 'failed to move replicas; will retry'),
        )
      lookedAt = now()
    }
    watched.delete(group)
  }

  return {
    observe(value) {
      if (watched.has(value.group) || !isResponsible(value)) return
      watched.add(value.group)
      void watch(value.group)
    },
    stop: () => stopping.abort(),
  }
}
