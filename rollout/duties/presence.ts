import { capabilitiesOf, isReachable, type NodeId, type Plan } from '../../protocol/index.ts'
import type { Presence } from '../ledger/rules/departures.ts'
import { type MemberList, predecessors } from '../members.ts'
import type { Clocks } from './duty.ts'

type Moment = Pick<Clocks, 'monotonic' | 'steady'>

/** For this long after startup, a host missing from the still incomplete member list is not presumed gone. */
const SYNC_MS = 10_000
/** The maximum time that a rollout waits for a failed host, which may only be restarting. */
const MAX_FAILED_MS = 60_000

/**
 * Returns a function that builds a plan's `Presence`, which tells which hosts in its roster are gone. A `Presence`
 * caches member state, so build a new one for each use.
 */
export function createPresence(
  members: Pick<MemberList, 'successors' | 'find'>,
): (plan: Plan, now: Moment) => Presence {
  let listedSince: number | undefined

  function isAbsent(node: NodeId, { group, select, deadline }: Plan, now: Moment): boolean {
    const member = members.find(node)
    if (member === undefined) return now.monotonic - listedSince! > SYNC_MS
    if (member.status === 'left' || member.group !== group) return true
    if (isReachable(member)) return false
    // A rollout may skip an unreachable host only if the host will update itself when it returns.
    const catchesUp = select !== undefined && capabilitiesOf(member).catchesUp
    return catchesUp && (member.status !== 'failed' || now.steady - member.since > Math.min(deadline, MAX_FAILED_MS))
  }

  const replacedHosts = (): Set<NodeId> =>
    new Set(members.successors().flatMap(each => (isReachable(each) ? [...predecessors(each.id, members)] : [])))

  return (plan, now) => {
    listedSince ??= now.monotonic
    let replaced: ReadonlySet<NodeId> | undefined
    return {
      isGone(node) {
        if (!isAbsent(node, plan, now)) return false
        replaced ??= replacedHosts()
        return !replaced.has(node)
      },
      canStandIn(node) {
        const member = members.find(node)
        return isReachable(member) && member?.drained === null && capabilitiesOf(member).catchesUp
      },
    }
  }
}
