import { isReachable, type Millis, type NodeId, type Plan } from '../../protocol/index.ts'
import type { Presence } from '../../rollout/index.ts'
import type { MemberDirectory } from '../cluster/members/directory.ts'
import { predecessors } from '../cluster/members/predecessors.ts'

/** How long after its start a daemon may not have heard of every member yet. */
const SYNC_MS = 10_000
/** How long a rollout waits for a failed host, at most. It may only be restarting. */
const MAX_FAILED_MS = 60_000

/** Tells which of a plan's roster members are gone, as this node sees it. Use each result at once. */
export function createPresence(
  members: Pick<MemberDirectory, 'successors' | 'find'>,
  now: () => Millis,
  monotonicMs: () => number = () => performance.now(),
): (plan: Plan) => Presence {
  let listedSince: number | undefined

  function isAbsent(node: NodeId, { select, deadline }: Plan): boolean {
    const member = members.find(node)
    if (member === undefined) return monotonicMs() - listedSince! > SYNC_MS
    if (member.status === 'left') return true
    if (isReachable(member)) return false
    // Only a host that will catch up by itself may be left behind.
    const catchesUp = select !== undefined && member.features.includes('converge')
    return catchesUp && (member.status !== 'failed' || now() - member.since > Math.min(deadline, MAX_FAILED_MS))
  }

  const replacedHosts = (): Set<NodeId> =>
    new Set(members.successors().flatMap(each => (isReachable(each) ? [...predecessors(each.id, members)] : [])))

  return plan => {
    listedSince ??= monotonicMs()
    let replaced: ReadonlySet<NodeId> | undefined
    return {
      isGone(node) {
        if (!isAbsent(node, plan)) return false
        replaced ??= replacedHosts()
        return !replaced.has(node)
      },
      canStandIn(node) {
        const member = members.find(node)
        return isReachable(member) && member?.drained === null && member.features.includes('converge')
      },
    }
  }
}
