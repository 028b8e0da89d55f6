import { expect, test } from 'vitest'
import { createHostLock, HOST } from '../../../daemon/rollout/host-lock.ts'

test('one layer of a host has the turn until it is done, and may ask again meanwhile', () => {
  const turns = createHostLock()
  expect(turns.take('os')).toBeUndefined()
  expect(turns.take('app')).toBe('layer os of this host is replaced first')
  expect(turns.take('os')).toBeUndefined()
  turns.end('app')
  expect(turns.take('app')).toBe('layer os of this host is replaced first')
  turns.end('os')
  expect(turns.take('app')).toBeUndefined()
})

test('who was bound when the daemon started has it, and of two that were both are waited for', () => {
  const turns = createHostLock()
  turns.resume('os')
  turns.resume('app')
  expect(turns.take('web')).toBe('layer os of this host is replaced first')
  turns.end('os')
  expect(turns.take('web')).toBe('layer app of this host is replaced first')
  turns.end('app')
  expect(turns.take('web')).toBeUndefined()
})

test('no layer has it while the host is drained as a whole', () => {
  const turns = createHostLock()
  expect(turns.take(HOST)).toBeUndefined()
  expect(turns.take('os')).toBe('the host is drained')
  turns.end(HOST)
  expect(turns.take('os')).toBeUndefined()
  expect(turns.take(HOST)).toBe('layer os of this host is replaced first')
})
