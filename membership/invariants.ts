import type { NodeId } from '../protocol/index.ts'
import type { StatusTracker } from './detector/member-status.ts'
import type { Overlay } from './overlay/overlay.ts'
import { dismissalOf } from './state/dismissals.ts'
import type { MembershipTable } from './state/table.ts'

interface Parts {
  readonly self: NodeId
  readonly leaving: boolean
  readonly table: MembershipTable
  readonly tracker: StatusTracker
  readonly overlay: Overlay
  readonly revoked: ReadonlySet<NodeId>
}

/** Checks that the parts of the membership state machine are consistent. Returns one message per violation. */
export function brokenInvariants({ self, leaving, table, tracker, overlay, revoked }: Parts): string[] {
  const broken: string[] = []
  if (tracker.members.size !== table.entries.size)
    broken.push('the membership table and the member list differ in size')
  for (const { id, entry, status } of tracker.members.values()) {
    const { class: kind, presence } = entry.record.body
    const steady = kind !== 'intermittent' && (status === 'alive' || status === 'suspect')
    if (revoked.has(id)) broken.push(`${id} is revoked but still a member`)
    if (overlay.has(id) !== steady) broken.push(`${id} is ${status} and ${overlay.has(id) ? 'on' : 'not on'} the rings`)
    if ((status === 'suspect' || status === 'failed') && !entry.suspected)
      broken.push(`${id} is ${status} but is not marked as suspected`)
    if (kind === 'intermittent' && (status === 'failed' || status === 'suspect'))
      broken.push(`${id} is ${status}, which is not a valid status for an intermittent member`)
    const dismissed = dismissalOf(entry.record, entry.dismissals) !== undefined
    if (presence === 'left' ? status !== 'left' : status === 'left' && !dismissed)
      broken.push(`${id} is listed as ${status}, but the "presence" field of its record says ${presence}`)
  }
  const status = tracker.members.get(self)?.status
  if (status !== (leaving ? 'left' : 'alive'))
    broken.push(`this node lists itself as ${status}, but should be ${leaving ? 'left' : 'alive'}`)
  return broken
}
