import type { MemberSnapshot } from '../../../membership/index.ts'
import type { Millis, NodeId } from '../../../protocol/index.ts'
import type { EventBus, MembersEvent } from '../event-bus.ts'

/**
 * How long the failure event is delayed for a member that has already failed when first seen. A starting daemon learns
 * of members in any order, so a live replacement with the same name may still appear. The delay ends once no new member
 * has appeared for `quietMs`, or after `longestMs`.
 */
const HOLD = { quietMs: 3_000, longestMs: 60_000 }

export interface MemberReport {
  readonly event: MembersEvent
  readonly member: MemberSnapshot
}

/** Drops a member's failure or leave event if a live member has the same name, as listeners track members by name. */
export interface NamesakeFilter {
  /** Filters one member event, and returns the events to report immediately. */
  take(now: Millis, report: MemberReport): MemberReport[]
  /** Returns the failure events that have waited long enough for a live member with the same name to appear. */
  due(now: Millis): MemberReport[]
  /** When the delayed events become due, or Infinity if there are none. */
  nextAt(): number
}

export interface NamesakeFilterInit {
  readonly self: Pick<MemberSnapshot, 'id' | 'name'>
  find(node: NodeId): MemberSnapshot | undefined
}

export function createNamesakeFilter({ self, find }: NamesakeFilterInit): NamesakeFilter {
  const nameOf = new Map([[self.id, self.name]])
  /** The ids of the live members with each name. The last id is the member most recently reported in a member event. */
  const idsByName = new Map<string, readonly NodeId[]>([[self.name, [self.id]]])
  const held = new Map<NodeId, MemberReport>()
  let heldSince = 0
  let sightedAt = 0

  const remove = (id: NodeId): void => {
    const name = nameOf.get(id)
    if (name === undefined) return
    nameOf.delete(id)
    const rest = idsByName.get(name)!.filter(other => other !== id)
    if (rest.length > 0) idsByName.set(name, rest)
    else idsByName.delete(name)
  }
  const isUnclaimed = ({ member }: MemberReport): boolean => !idsByName.has(member.name)

  const present = (now: Millis, report: MemberReport): MemberReport[] => {
    const { id, name } = report.member
    if (!nameOf.has(id)) sightedAt = now
    held.delete(id)
    remove(id)
    nameOf.set(id, name)
    idsByName.set(name, [...(idsByName.get(name) ?? []), id])
    return [report]
  }
  const hold = (now: Millis, report: MemberReport): MemberReport[] => {
    if (held.size === 0) heldSince = now
    sightedAt = now
    held.set(report.member.id, report)
    return []
  }
  const absent = (report: MemberReport): MemberReport[] => {
    const { id, name } = report.member
    const wasLast = idsByName.get(name)?.at(-1) === id
    const earlier = held.get(id)
    held.delete(id)
    remove(id)
    if (isUnclaimed(report)) return earlier === undefined ? [report] : [earlier, report]
    // Another member has the same name. Emit its `join` event again, or listeners would keep the departed member's
    // address for that name.
    const survivor = wasLast ? find(idsByName.get(name)!.at(-1)!) : undefined
    return survivor === undefined ? [] : [{ event: 'join', member: survivor }]
  }
  const nextAt = (): number =>
    held.size === 0 ? Number.POSITIVE_INFINITY : Math.min(sightedAt + HOLD.quietMs, heldSince + HOLD.longestMs)

  return {
    take(now, report) {
      if (report.event === 'join' || report.event === 'update') return present(now, report)
      return report.event === 'failed' && !nameOf.has(report.member.id) ? hold(now, report) : absent(report)
    },
    due(now) {
      if (now < nextAt()) return []
      const reports = [...held.values()].filter(isUnclaimed)
      held.clear()
      return reports
    },
    nextAt,
  }
}

/** Wraps an event bus so that published member events pass through a `NamesakeFilter`. */
export function withNamesakeFilter(bus: EventBus, init: NamesakeFilterInit & { now(): Millis }): EventBus {
  const filter = createNamesakeFilter(init)
  let timer: NodeJS.Timeout | undefined
  const emit = (reports: readonly MemberReport[]): void => {
    for (const { event, member } of reports) bus.publish({ type: 'members', event, members: [member] })
    if (timer !== undefined || filter.nextAt() === Number.POSITIVE_INFINITY) return
    timer = setTimeout(wake, Math.max(1, filter.nextAt() - init.now())).unref()
  }
  const wake = (): void => {
    timer = undefined
    emit(filter.due(init.now()))
  }
  return {
    subscribe: bus.subscribe,
    publish(published) {
      if (published.type !== 'members') return bus.publish(published)
      for (const member of published.members) emit(filter.take(init.now(), { event: published.event, member }))
    },
  }
}
