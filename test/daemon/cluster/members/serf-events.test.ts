import { expect, test } from 'vitest'
import { createSerfEventMapper } from '../../../../daemon/cluster/members/serf-events.ts'
import type { MemberEvent, MemberSnapshot } from '../../../../membership/index.ts'
import { millis } from '../../../../protocol/index.ts'

const told = (...events: MemberEvent[]): (string | undefined)[] => {
  const words = createSerfEventMapper(millis(0))
  return events.map((event, index) =>
    words(event, {
      id: 'x',
      tags: { turn: event === 'update' ? String(index) : 'first' },
    } as unknown as MemberSnapshot),
  )
}

test('maps join, update, failed, leave and reap to the Serf events of the same name', () => {
  expect(told('join', 'update', 'failed', 'leave', 'reap')).toEqual(['join', 'update', 'failed', 'leave', 'reap'])
})

test('emits a member update event only when a label or address changes', () => {
  const words = createSerfEventMapper(millis(0))
  const member = (health: string, zone: string): MemberSnapshot =>
    ({ id: 'x', health, zone }) as unknown as MemberSnapshot
  expect(words('join', member('unknown', 'a'))).toBe('join')
  expect(words('update', member('passing', 'a'))).toBeUndefined()
  expect(words('update', member('passing', 'b'))).toBe('update')
})

test('does not emit an event when a member becomes suspect', () => {
  expect(told('join', 'suspect', 'update')).toEqual(['join', undefined, 'update'])
  expect(told('join', 'suspect', 'failed', 'join')).toEqual(['join', undefined, 'failed', 'join'])
})

test('reports an offline intermittent member as failed only once it is overdue', () => {
  expect(told('join', 'away', 'join')).toEqual(['join', undefined, undefined])
  expect(told('join', 'away', 'overdue', 'join')).toEqual(['join', undefined, 'failed', 'join'])
})

test('emits join for a member first seen as suspect or away', () => {
  expect(told('suspect', 'update')).toEqual(['join', 'update'])
  expect(told('away', 'overdue')).toEqual(['join', 'failed'])
  expect(told('failed', 'update', 'join')).toEqual(['failed', undefined, 'join'])
})

test('emits no event for a member that failed before the daemon started, but emits one when it rejoins', () => {
  const words = createSerfEventMapper(millis(100))
  const member = (since: number): MemberSnapshot => ({ id: 'x', since }) as unknown as MemberSnapshot
  expect(words('failed', member(99))).toBeUndefined()
  expect(words('reap', member(99))).toBeUndefined()
  // The old failure is suppressed, but a force-leave after the daemon started is reported.
  expect(words('failed', member(99))).toBeUndefined()
  expect(words('leave', member(101))).toBe('leave')
  expect(words('join', member(101))).toBe('join')
  expect(words('failed', member(102))).toBe('failed')
})

test('does not emit events for a member that left before the daemon started', () => {
  expect(told('leave', 'update', 'reap')).toEqual([undefined, undefined, undefined])
  expect(told('leave', 'join', 'leave', 'join')).toEqual([undefined, 'join', 'leave', 'join'])
})
