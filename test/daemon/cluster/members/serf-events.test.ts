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

test('a member that comes, changes, fails, is given up and forgotten is told so in those words', () => {
  expect(told('join', 'update', 'failed', 'leave', 'reap')).toEqual(['join', 'update', 'failed', 'leave', 'reap'])
})

test('news that changes no label and no address is no update', () => {
  const words = createSerfEventMapper(millis(0))
  const member = (health: string, zone: string): MemberSnapshot =>
    ({ id: 'x', health, zone }) as unknown as MemberSnapshot
  expect(words('join', member('unknown', 'a'))).toBe('join')
  expect(words('update', member('passing', 'a'))).toBeUndefined()
  expect(words('update', member('passing', 'b'))).toBe('update')
})

test('a suspicion that is refuted is told to nobody', () => {
  expect(told('join', 'suspect', 'update')).toEqual(['join', undefined, 'update'])
  expect(told('join', 'suspect', 'failed', 'join')).toEqual(['join', undefined, 'failed', 'join'])
})

test('one that is away as it may be has neither left nor come; one that is overdue is missing', () => {
  expect(told('join', 'away', 'join')).toEqual(['join', undefined, undefined])
  expect(told('join', 'away', 'overdue', 'join')).toEqual(['join', undefined, 'failed', 'join'])
})

test('who is first heard of when it is doubted or away is a member all the same', () => {
  expect(told('suspect', 'update')).toEqual(['join', 'update'])
  expect(told('away', 'overdue')).toEqual(['join', 'failed'])
  expect(told('failed', 'update', 'join')).toEqual(['failed', undefined, 'join'])
})

test('who failed before this daemon was started is no news, and its return is', () => {
  const words = createSerfEventMapper(millis(100))
  const member = (since: number): MemberSnapshot => ({ id: 'x', since }) as unknown as MemberSnapshot
  expect(words('failed', member(99))).toBeUndefined()
  expect(words('reap', member(99))).toBeUndefined()
  // That an operator sends it away after that is.
  expect(words('failed', member(99))).toBeUndefined()
  expect(words('leave', member(101))).toBe('leave')
  expect(words('join', member(101))).toBe('join')
  expect(words('failed', member(102))).toBe('failed')
})

test('who had left or was forgotten before this daemon was started is no news', () => {
  expect(told('leave', 'update', 'reap')).toEqual([undefined, undefined, undefined])
  expect(told('leave', 'join', 'leave', 'join')).toEqual([undefined, 'join', 'leave', 'join'])
})
