import type { MemberEvent, MemberSnapshot } from '../../../membership/index.ts'
import type { Millis, NodeId } from '../../../protocol/index.ts'
import type { MembersEvent } from '../event-bus.ts'

/**
 * Translates membership events into Serf's member events, or into undefined where Serf has none to report.
 *
 * Suspicions are not reported, since most are refuted. Nor is `away`, which is normal for an intermittent member;
 * `overdue` is reported as `failed`. A returning member is reported as a `join` only if its absence was reported. An
 * `update` is reported only if labels or addresses changed. Failures from before `since` are not reported, because
 * handlers may page people.
 */
export function createSerfEventMapper(
  since: Millis,
): (event: MemberEvent, member: MemberSnapshot) => MembersEvent | undefined {
  /** Members last reported as present, with their labels at that time. */
  const present = new Map<NodeId, string>()
  /** Members last reported as failed or left. */
  const absent = new Set<NodeId>()
  /** Members that had already failed when this daemon started. */
  const old = new Set<NodeId>()
  const wasReported = (id: NodeId): boolean => present.has(id) || absent.has(id)
  return (event, member) => {
    const { id } = member
    switch (event) {
      case 'join':
      case 'suspect':
      case 'away':
        // Report a join even if the member is already suspect or away when first seen.
        if (present.has(id)) return undefined
        absent.delete(id)
        present.set(id, labelsOf(member))
        return 'join'
      case 'update':
        // Health, images and coordinates change constantly and are not part of a Serf update.
        if (!present.has(id) || present.get(id) === labelsOf(member)) return undefined
        present.set(id, labelsOf(member))
        return 'update'
      case 'failed':
      case 'overdue':
        if (!wasReported(id) && member.since < since) {
          old.add(id)
          return undefined
        }
        present.delete(id)
        absent.add(id)
        return 'failed'
      case 'leave':
        // Do not report a member that left before this daemon started.
        if (!wasReported(id) && !old.delete(id)) return undefined
        present.delete(id)
        absent.add(id)
        return 'leave'
      case 'reap':
        old.delete(id)
        if (!wasReported(id)) return undefined
        present.delete(id)
        absent.delete(id)
        return 'reap'
      default:
        return event satisfies never
    }
  }
}

/** The fields whose change causes a `member-update`. */
const labelsOf = ({ name, addresses, class: nodeClass, zone, group, tags, version }: MemberSnapshot): string =>
  JSON.stringify([name, addresses, nodeClass, zone, group, tags, version])
