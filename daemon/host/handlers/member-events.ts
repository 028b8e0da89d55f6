import { COALESCE, createCoalescer, lastOfMember, type MemberSnapshot } from '../../../membership/index.ts'
import { isLiving, type Millis } from '../../../protocol/index.ts'
import type { BusEvent, MembersEvent } from '../../cluster/event-bus.ts'

type MemberBatch = Extract<BusEvent, { type: 'members' }>

/**
 * Filters a queued failure, leave or reap event, dropping each member whose name now belongs to a different live
 * member. Returns undefined if no members remain.
 */
export function withoutStaleAbsences(occurrence: BusEvent, all: () => readonly MemberSnapshot[]): BusEvent | undefined {
  if (occurrence.type !== 'members' || occurrence.event === 'join' || occurrence.event === 'update') return occurrence
  const idsByName = new Map(
    all()
      .filter(isLiving)
      .map(({ name, id }) => [name, id]),
  )
  const members = occurrence.members.filter(({ name, id }) => (idsByName.get(name) ?? id) === id)
  return members.length === 0 ? undefined : { ...occurrence, members }
}

/** Batches member events, so that a failed rack runs a script once and not forty times. */
export interface MemberEventBatcher {
  add(batch: MemberBatch): void
  /** Drops the pending events. */
  stop(): void
}

export function createMemberEventBatcher(now: () => Millis, emit: (batch: MemberBatch) => void): MemberEventBatcher {
  const coalescer = createCoalescer<{ event: MembersEvent; member: MemberSnapshot }>(({ member }) => member.id, {
    ...COALESCE,
    merge: lastOfMember,
  })
  let timer: NodeJS.Timeout | undefined

  const emitAll = (changes: readonly { event: MembersEvent; member: MemberSnapshot }[]): void => {
    const byEvent = new Map<MembersEvent, MemberSnapshot[]>()
    for (const { event, member } of changes) {
      const members = byEvent.get(event)
      if (members === undefined) byEvent.set(event, [member])
      else members.push(member)
    }
    for (const [event, members] of byEvent) emit({ type: 'members', event, members })
  }
  const wake = (): void => {
    timer = undefined
    emitAll(coalescer.due(now()))
    arm()
  }
  const arm = (): void => {
    const at = coalescer.nextAt()
    if (timer === undefined && at !== Number.POSITIVE_INFINITY) timer = setTimeout(wake, Math.max(1, at - now()))
  }

  return {
    add({ event, members }) {
      for (const member of members) emitAll(coalescer.add(now(), { event, member }))
      arm()
    },
    stop: () => clearTimeout(timer),
  }
}
