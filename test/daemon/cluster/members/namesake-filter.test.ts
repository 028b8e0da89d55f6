import { expect, test } from 'vitest'
import type { MembersEvent } from '../../../../daemon/cluster/event-bus.ts'
import { createNamesakeFilter, type MemberReport } from '../../../../daemon/cluster/members/namesake-filter.ts'
import { millis, type NodeId } from '../../../../protocol/index.ts'
import { memberView } from '../../../support/members.ts'

/** Builds a member whose name is its id without the last digit, so `web1` and `web2` are both named `web`. */
const member = (id: string) => memberView(id.replace(/\d$/, ''), { id: id as NodeId })

/**
 * Feeds the filter one event per second, then advances the clock by a minute. Returns the events that the filter
 * reported.
 */
function reported(...events: `${MembersEvent} ${string}`[]): string[] {
  const filter = createNamesakeFilter({ self: member('self1'), find: member })
  const reports: MemberReport[] = events.flatMap((text, second) => {
    const [event, id] = text.split(' ') as [MembersEvent, string]
    const now = millis(second * 1_000)
    return [...filter.due(now), ...filter.take(now, { event, member: member(id) })]
  })
  reports.push(...filter.due(millis((events.length + 60) * 1_000)))
  return reports.map(({ event, member }) => `${event} ${member.id}`)
}

test("does not report a member's failure after a new member with the same name has joined", () => {
  expect(reported('join web1', 'join web2', 'failed web1', 'leave web1', 'reap web1', 'failed web2')).toEqual([
    ...['join web1', 'join web2', 'failed web2'],
  ])
})

test('does not report the removal of a failed member if a new member has taken its name', () => {
  expect(reported('join web1', 'failed web1', 'join web2', 'reap web1')).toEqual([
    ...['join web1', 'failed web1', 'join web2'],
  ])
})

test('if two members share a name and the newer one leaves, emits a join event for the older one', () => {
  expect(reported('join web1', 'join web2', 'leave web2')).toEqual(['join web1', 'join web2', 'join web1'])
})

test('defers failure events at startup until the member list has settled', () => {
  const others = ['join a', 'join b', 'join c', 'join d'] as const
  expect(reported('failed web1', 'failed db1', ...others, 'join web2')).toEqual([...others, 'join web2', 'failed db1'])
})

test('emits both events, in order, when a member fails and then leaves', () => {
  expect(reported('failed db1', 'leave db1')).toEqual(['failed db1', 'leave db1'])
})

test('a rebuilt host does not report events about its own previous identity', () => {
  expect(reported('failed self2', 'reap self2')).toEqual([])
})
