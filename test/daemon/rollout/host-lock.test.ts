import { expect, test } from 'vitest'
import { createHostLock, HOST, lockModeFor, permitOfLayer } from '../../../daemon/rollout/host-lock.ts'
import { NODES } from '../../rollout/ledger/fixtures.ts'
import { grant, group } from '../../rollout/ledger/group.ts'

test('the lock is exclusive and reentrant, and only its holder can release it', () => {
  const turns = createHostLock()
  expect(turns.take('os')).toBeUndefined()
  expect(turns.take('app')).toBe('layer os of this host is being replaced')
  expect(turns.take('os')).toBeUndefined()
  turns.end('app')
  expect(turns.take('app')).toBe('layer os of this host is being replaced')
  turns.end('os')
  expect(turns.take('app')).toBeUndefined()
})

test('stays locked until every layer that reacquired the lock at startup has released it', () => {
  const turns = createHostLock()
  turns.resume('os')
  turns.resume('app')
  expect(turns.take('web')).toBe('layer os of this host is being replaced')
  turns.end('os')
  expect(turns.take('web')).toBe('layer app of this host is being replaced')
  turns.end('app')
  expect(turns.take('web')).toBeUndefined()
})

test('a host cannot be drained and update a layer at the same time', () => {
  const turns = createHostLock()
  expect(turns.take(HOST)).toBeUndefined()
  expect(turns.take('os')).toBe('the host is drained')
  turns.end(HOST)
  expect(turns.take('os')).toBeUndefined()
  expect(turns.take(HOST)).toBe('layer os of this host is being replaced')
})

test('several layers can hold the lock in shared mode, and a host drain waits for all of them', () => {
  const lock = createHostLock()
  lock.resume('db', 'shared')
  expect(lock.take('web', 'shared')).toBeUndefined()
  expect(lock.take('web', 'exclusive')).toContain('layer db')
  lock.end('db')
  expect(lock.take(HOST)).toContain('layer web')
  lock.end('web')
  expect(lock.take(HOST)).toBeUndefined()
  expect(lock.take('web', 'shared')).toBe('the host is drained')
})

test('a layer may use only a permit that matches its app and lock mode', () => {
  const node = NODES[0]!
  const own = group('per-app').start('v1').act(grant(node)).value
  const old = group('legacy').start('v1').act(grant(node)).value
  const drained = group('per-app').act(grant(node, { drain: true })).value
  expect(lockModeFor(own, node)).toBe('shared')
  for (const value of [old, drained, undefined]) expect(lockModeFor(value, node)).toBe('exclusive')
  expect(permitOfLayer(own, node, 'app', 'shared')).toBe(own.permits[0])
  expect(permitOfLayer(own, node, 'db', 'exclusive')).toBeUndefined()
  expect(permitOfLayer(old, node, 'app', 'exclusive')).toBe(old.permits[0])
  expect(permitOfLayer(old, node, 'app', 'shared')).toBeUndefined()
  expect(permitOfLayer(drained, node, 'app', 'exclusive')).toBeUndefined()
})

test('only a locally coordinated layer can take the lock while the holder is still returning its permit', () => {
  const lock = createHostLock()
  lock.resume('nav')
  expect(lock.take('radio', 'shared', true)).toContain('nav')
  lock.markReleasing('nav')
  expect(lock.take('radio', 'shared')).toContain('nav')
  expect(lock.take('radio', 'shared', true)).toBeUndefined()
  for (const layer of ['nav', 'radio']) lock.end(layer)
  lock.resume('nav')
  expect(lock.take('radio', 'shared', true)).toContain('nav')
})
