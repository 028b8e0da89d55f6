import { expect, test } from 'vitest'
import { matchesFilters, parseFilters } from '../../../../daemon/api/serf/stream-events.ts'
import type { BusEvent } from '../../../../daemon/cluster/event-bus.ts'
import { type Millis, millis, type NodeId } from '../../../../protocol/index.ts'
import { memberView } from '../../../support/members.ts'
import { incoming } from './fake-backend.ts'

const joined: BusEvent = { type: 'members', event: 'join', members: [memberView('a')] }
const event = (name: string): BusEvent => ({
  type: 'event',
  event: {
    cursor: 1,
    author: '12D3Koo' as NodeId,
    seq: 1,
    ltime: 2,
    name,
    payload: new Uint8Array(),
    coalesce: false,
    at: millis(0) as Millis,
  },
})
const query = (name: string): BusEvent => ({ type: 'query', query: incoming(name, new Uint8Array(), []) })
const told = (filter: string, happening: BusEvent): boolean => matchesFilters(parseFilters(filter)!, happening)

test('matches the requested event types, or all types for an empty filter', () => {
  for (const filter of ['', '*', 'member-join', 'user,member-join']) expect(told(filter, joined)).toBe(true)
  for (const filter of ['member-leave', 'user', 'query', 'user:member-join']) expect(told(filter, joined)).toBe(false)
})

test('filters user events and queries by name', () => {
  expect(told('user:deploy', event('deploy'))).toBe(true)
  expect(told('user:deploy', event('other'))).toBe(false)
  expect(told('user', event('other'))).toBe(true)
  expect(told('user:', event('other'))).toBe(true)
  expect(told('query:load', query('load'))).toBe(true)
  expect(told('query:load', event('load'))).toBe(false)
})

test('never streams internal _serf_ queries', () => {
  expect(told('*', query('_serf_ping'))).toBe(false)
  expect(told('query', query('_serf_ping'))).toBe(false)
})

test('rejects an invalid event filter', () => {
  for (const filter of ['member', 'user,', 'member-join:a', 'USER', ','.repeat(3), 'user,'.repeat(64) + 'user'])
    expect(parseFilters(filter)).toBeUndefined()
})
