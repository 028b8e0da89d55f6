import { describe, expect, test } from 'vitest'
import { forbidden, leaseWishOf, outcomeOfMove } from '../../../../rollout/index.ts'
import { knownPlans, NODES } from '../fixtures.ts'
import { type Group, group, placedOn } from '../group.ts'

const [A, B, C] = NODES as [never, never, never]
const PINNED = { replicas: 1, tags: [], hosts: [], failover: null }
const FAILS_OVER = { ...PINNED, failover: 20_000, exclusive: true, fromSnapshot: true } as const
const MOVE = { type: 'move', id: 1, apps: ['app'], from: A, to: B, name: 'b' } as const

const onA = (placement: object = PINNED) => group().roll('v1', { ...placedOn(A), placement } as never)
const lease = (ledger: Group, step: 'take' | 'release' | 'expire', node: never, ms = 20_000) =>
  ({ type: 'lease', step, app: 'app', node, count: ledger.app().lease?.count ?? 0, ms }) as const
const toB = { ...placedOn(B), placement: PINNED, moves: [{ from: A, to: B }] }

describe('a move', () => {
  test('is either committed or cancelled, and a delayed request revives nothing', () => {
    const ledger = onA().act({ ...MOVE, step: 'begin' })
    expect(outcomeOfMove(ledger.app(), MOVE)).toBe('open')
    ledger.act({ ...MOVE, step: 'cancel' })
    for (const step of ['begin', 'commit'] as const)
      expect(ledger.attempt({ ...MOVE, step })).toMatchObject({ refused: 'stale' })
    expect([outcomeOfMove(ledger.app(), MOVE), ledger.app().assignment]).toEqual(['stayed', [A]])
    const next = { ...MOVE, id: 2 }
    ledger.act({ ...next, step: 'begin' }).act({ ...next, step: 'commit' })
    expect(ledger.attempt({ ...next, step: 'cancel' })).toMatchObject({ refused: 'unchanged' })
    expect([outcomeOfMove(ledger.app(), next), ledger.app().assignment]).toEqual(['moved', [B]])
  })

  test('ends when the app gets a new rollout', () => {
    const ledger = onA().act({ ...MOVE, step: 'begin' })
    ledger.roll('v2', { roster: [A] })
    expect(ledger.attempt({ ...MOVE, step: 'commit' })).toMatchObject({ refused: 'stale' })
  })

  test('that fails ends its rollout, and denies no image', () => {
    const ledger = onA().start('v2', toB)
    ledger.act({ ...MOVE, id: 0, step: 'cancel', failure: 'no room' })
    expect(ledger.app()).toMatchObject({ phase: 'rolled-back', assignment: [A], denied: [] })
  })

  test('must be committed before its rollout can be done', () => {
    expect(onA().roll('v2', toB).app()).toMatchObject({ phase: 'reversing', assignment: [A] })
    const ledger = onA().start('v2', toB)
    ledger.act({ ...MOVE, step: 'begin' }).act({ ...MOVE, step: 'commit' })
    expect(ledger.finish().app()).toMatchObject({ phase: 'done', assignment: [B] })
  })

  test('keeps older voters away while it is under way', () => {
    const ledger = onA().act({ ...MOVE, step: 'begin' })
    expect(ledger.value.requires).toEqual(['moves'])
    expect(ledger.act({ ...MOVE, step: 'commit' }).value.requires).toBeUndefined()
  })
})

describe('a failover', () => {
  const FAILOVER = { ...MOVE, isFailover: true } as const
  const expired = (ledger: Group) => ledger.act(lease(ledger, 'take', A)).act(lease(ledger, 'expire', A))

  test("needs an expired lease, and ends with the old host's return", () => {
    const ledger = onA(FAILS_OVER)
    expect(ledger.attempt({ ...FAILOVER, step: 'begin' })).toMatchObject({ refused: 'conflict' })
    expired(ledger).act({ ...FAILOVER, step: 'begin' })
    ledger.act(lease(ledger, 'take', A))
    expect(ledger.attempt({ ...MOVE, step: 'commit' })).toMatchObject({ refused: 'conflict' })
  })

  test('ends a rollout that would give the app back to the lost host', () => {
    const ledger = onA(FAILS_OVER).start('v2', { ...placedOn(A), placement: { ...FAILS_OVER, failover: 30_000 } })
    expired(ledger).act({ ...FAILOVER, step: 'begin' })
    ledger.act({ ...FAILOVER, step: 'commit' })
    expect(ledger.app()).toMatchObject({ phase: 'rolled-back', assignment: [B], lease: { holder: B } })
    expect(leaseWishOf(ledger.app(), [], knownPlans, A)).toEqual({ type: 'yield' })
  })

  test('takes a shorter time from the next renewal on', () => {
    const ledger = onA(FAILS_OVER)
    ledger.act(lease(ledger, 'take', A, 3_600_000)).act(lease(ledger, 'take', A))
    expect(ledger.app().lease?.ms).toBe(20_000)
  })
})

test.each([
  ['the old host begins a move', A, { step: 'begin' }, true],
  ['the new host begins a move', B, { step: 'begin' }, false],
  ['the old host commits', A, { step: 'commit' }, false],
  ['a third host cancels', C, { step: 'cancel' }, false],
  ['the new host fails the rollout', B, { step: 'cancel', failure: 'no' }, false],
  ['a host that matches begins a failover', B, { step: 'begin', isFailover: true }, true],
  ['a host that does not match begins one', C, { step: 'begin', isFailover: true, to: C }, false],
])('authorizes or refuses: %s', (_, node, rest, isAllowed) => {
  const asker = { node, isInGroup: true, isAbsent: () => false, matches: () => node === B }
  expect(forbidden('web', { ...MOVE, ...rest } as never, asker as never) === undefined).toBe(isAllowed)
})
