import { type NodeId, reclaimAfterOf } from '../../protocol/index.ts'
import {
  type Absences,
  dueForReclaim,
  isActive,
  isPerApp,
  type LedgerValue,
  trackAbsences,
} from '../../rollout/index.ts'
import { wallClock } from '../base/clock.ts'
import { pause, withDeadline } from '../base/time-limit.ts'
import type { NodeContext } from '../cluster/node-context.ts'
import type { Ledger } from '../ledger/index.ts'

const INTERVAL_MS = 1_000
const PROPOSE_TIMEOUT_MS = 10_000
/**
 * Each voter waits this much longer than the previous one before proposing to free a lost host's permits, so that
 * proposals do not conflict.
 */
const TURN_MS = 2_000

/**
 * Runs on ledger voters and enforces the policy's `reclaimAfter`: frees the permits of lost hosts, and marks those
 * hosts as left.
 */
export interface Reclaimer {
  observe(value: LedgerValue): void
  stop(): void
}

export function createReclaimer(
  { network, directory, trust, documents, audit, log }: NodeContext,
  ledger: Pick<Ledger, 'known' | 'propose'>,
): Reclaimer {
  const stopping = new AbortController()
  const { signal } = stopping
  const groups = new Set<string>()
  const watched = new Set<string>()

  async function reclaim(group: string, node: NodeId, tokens: readonly number[]): Promise<void> {
    const outcome = await withDeadline(signal, PROPOSE_TIMEOUT_MS, limited =>
      ledger.propose(group, { type: 'reclaim', node, tokens, now: wallClock() }, limited),
    )
    if (outcome.type === 'no-quorum' || (outcome.type === 'refused' && outcome.refusal.refused !== 'unchanged')) return
    const member = directory.find(node)
    // Force-leave the member only now that the ledger has recorded its loss. Doing so earlier would free its share of
    // the max-unavailable budget too soon, because members that have left do not count as down.
    if (member?.status === 'failed') directory.members()?.dismiss(node, false)
    const freed = tokens.length === 0 ? '' : `, and freed permit ${tokens.join(', ')}`
    const text = `reclaimed ${member?.name ?? node}${freed}: the host was unreachable for longer than the reclaimAfter period of group ${group}, so it is treated as gone and rollouts continue without it`
    log.warn({ group, node, tokens, event: 'reclaimed' }, text)
    audit.note({ kind: 'force-leave', subject: node, by: 'policy', text })
  }

  async function watch(group: string): Promise<void> {
    if (watched.has(group)) return
    watched.add(group)
    let absences: Absences = new Map()
    let attempts = 0
    // Count intervals instead of reading a clock, so that time this voter spent suspended is not counted against a
    // host.
    for (let watchedMs = 0; !signal.aborted; watchedMs += INTERVAL_MS) {
      const value = ledger.known(group)
      const policy = trust.authority()?.policy
      const afterMs = policy && reclaimAfterOf(policy, group)
      if (afterMs === undefined || value?.voters.includes(network.self) !== true) break
      absences = trackAbsences(absences, value, directory.all(), watchedMs)
      const due = dueForReclaim(absences, value, watchedMs - afterMs - TURN_MS * value.voters.indexOf(network.self))
      // Reclaim only one host per interval, since the others may still come back. Take the hosts in turn, so that one
      // refused proposal does not block the rest.
      const next = due[attempts++ % due.length]
      if (next !== undefined && (isPerApp(value) || (next.tokens.length === 0 && !isActive(value))))
        await reclaim(group, next.node, next.tokens).catch(error =>
          log.debug(
            { group, err: error },
            'failed to reclaim a lost host, so it still counts against the disruption budget; will retry',
          ),
        )
      await pause(INTERVAL_MS, signal)
    }
    watched.delete(group)
  }

  documents.onPolicyChange(() => {
    for (const group of groups) void watch(group)
  })
  return {
    observe({ group }) {
      groups.add(group)
      void watch(group)
    },
    stop: () => stopping.abort(),
  }
}
