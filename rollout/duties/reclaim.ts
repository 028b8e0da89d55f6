import { isReachable, type NodeId, reclaimAfterOf } from '../../protocol/index.ts'
import { capabilitiesOfLedger } from '../ledger/formats.ts'
import { isActive } from '../ledger/state/read.ts'
import type { Duty, DutyView, Finding } from './duty.ts'
import { isVoter, reachesMajority } from './voters.ts'

const INTERVAL_MS = 1_000

function reclaimAfterMs(view: DutyView): number | undefined {
  const policy = view.policy()
  return policy && reclaimAfterOf(policy, view.value.group)
}

/** Enforces the policy's `reclaimAfter`: frees the permits of hosts that stay away, and marks those hosts as left. */
export const reclaim: Duty = {
  name: 'reclaim',
  // Reclaim only one host per interval, since the others may still come back.
  pacing: { everyMs: INTERVAL_MS, takesTurns: true, timeoutMs: 10_000, retryMs: INTERVAL_MS, gapMs: INTERVAL_MS },
  applies: view => isVoter(view) && reclaimAfterMs(view) !== undefined,
  start() {
    let absentSince = new Map<NodeId, number>()
    return {
      look(view) {
        absentSince = new Map(absentHosts(view).map(node => [node, absentSince.get(node) ?? view.watchedMs]))
        const goneBefore = view.watchedMs - (reclaimAfterMs(view) ?? Number.POSITIVE_INFINITY)
        return [...absentSince].flatMap(([node, since]) => (since <= goneBefore ? reclaimOf(view, node) : []))
      },
    }
  },
  answered(action, outcome, { members }) {
    const isRecorded =
      outcome.type === 'refused' ? outcome.refusal.refused === 'unchanged' : outcome.type === 'committed'
    if (!isRecorded || action.type !== 'reclaim') return []
    const { node } = action
    // Dismiss the member only now that the ledger has recorded its loss. Doing so earlier would free its share of the
    // budget too soon, because members that have left do not count as down.
    const report = { type: 'report', action } as const
    return members.find(node)?.status === 'failed' ? [{ type: 'dismiss', node }, report] : [report]
  },
}

/** Failed members and unreachable permit holders, which both count against the hosts that may be down. */
function absentHosts(view: DutyView): NodeId[] {
  if (!reachesMajority(view)) return []
  const { value, members } = view
  const failed = members.all().filter(({ group, status }) => group === value.group && status === 'failed')
  const holders = value.permits.map(({ node }) => node).filter(node => !isReachable(members.find(node)))
  return [...failed.map(({ id }) => id), ...holders]
}

function reclaimOf({ value, now }: DutyView, node: NodeId): Finding[] {
  const tokens = value.permits.filter(permit => permit.node === node).map(({ token }) => token)
  // A ledger in the legacy format cannot record a loss that frees a permit or affects a rollout.
  if (!capabilitiesOfLedger(value).reclaimsPermits && (tokens.length > 0 || isActive(value))) return []
  return [{ type: 'due', key: node, action: { type: 'reclaim', node, tokens, now: now.wall } }]
}
