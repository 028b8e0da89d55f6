import {
  COALESCE,
  type CoalescePeriods,
  createCoalescer,
  lastOfMember,
  type MemberView,
} from '../../../membership/index.ts'
import type { Millis } from '../../../protocol/index.ts'
import type { Happening, MembersEvent } from '../../cluster/event-bus.ts'

type MemberBatch = Extract<Happening, { type: 'members' }>

/** Batches member events, so that a failed rack runs a script once and not forty times. */
export interface MemberEventBatcher {
  add(batch: MemberBatch): void
  /** Drops the pending events. */
  stop(): void
}

export function createMemberEventBatcher(
  now: () => Millis,
  emit: (batch: MemberBatch) => void,
  periods: CoalescePeriods = COALESCE,
): MemberEventBatcher {
  const coalescer = createCoalescer<{ event: MembersEvent; member: MemberView }>(({ member }) => member.id, {
    ...periods,
    merge: lastOfMember,
  })
  let timer: NodeJS.Timeout | undefined

  const emitAll = (changes: readonly { event: MembersEvent; member: MemberView }[]): void => {
    const byEvent = new Map<MembersEvent, MemberView[]>()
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
