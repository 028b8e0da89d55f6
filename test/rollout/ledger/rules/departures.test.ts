import { expect, test } from 'vitest'
import { decode, type NodeId } from '../../../../protocol/index.ts'
import {
  decodeProposal,
  decodeRequest,
  encodeProposal,
  encodeRequest,
  vacantRosterId,
} from '../../../../rollout/index.ts'
import { NODES, NOW } from '../fixtures.ts'
import { view } from '../formats.ts'
import { grant, group } from '../group.ts'

const [a, b, c, outsider] = NODES as [NodeId, NodeId, NodeId, NodeId]
const skip = (...nodes: NodeId[]) => ({ type: 'skip', nodes, generation: 2 }) as const
const seatFor = (ledger: ReturnType<typeof group>, node: NodeId, gone: NodeId[]) =>
  vacantRosterId(
    ledger.app(),
    ledger.plan().body,
    { node, selected: true },
    { isGone: each => gone.includes(each), canStandIn: () => true },
  )

test('a rollout and its undo skip departed members without writing them off', () => {
  const ledger = group().roll('v1').start('v2').step(a).step(b).act(skip(c))
  expect(view(ledger.value)).toMatchObject({ phase: 'done', fenced: [] })
  expect(view(ledger.order('undo').step(a).act(skip(b)).value).phase).toBe('rolled-back')
})

test('refuses to skip a host if it holds a permit or if the request is for an earlier rollout', () => {
  const ledger = group().roll('v1').start('v2').step(a).act(grant(b))
  expect(ledger.attempt(skip(b))).toMatchObject({ refused: 'unchanged' })
  expect(ledger.attempt({ ...skip(c), generation: 1 })).toMatchObject({ refused: 'stale' })
})

test('the next host takes over as canary when the canary leaves', () => {
  const ledger = group().roll('v1').start('v2', { canary: 1, maxFailed: 3 })
  expect(ledger.attempt(skip(a))).toMatchObject({ refused: 'unchanged' })
  expect([b, c, outsider].map(node => seatFor(ledger, node, [a]))).toEqual([a, undefined, undefined])
  expect(seatFor(ledger, b, [])).toBeUndefined()
  expect(view(ledger.step(b, 'rolledback', a).value).phase).toBe('rolled-back')
})

test('if every host in the plan has left, a member outside the plan can complete the rollout', () => {
  const ledger = group().roll('v1').start('v2')
  expect(seatFor(ledger, outsider, [a, b, c])).toBe(a)
  expect(view(ledger.step(outsider, 'ok', a).act(skip(b, c)).value).phase).toBe('done')
})

test('an unhealthy member gets a permit even if unavailable members have used up the disruption budget', () => {
  const ledger = group().roll('v1').start('v2', { canary: 1 })
  const unavailable = [{ node: b, zone: 'z' }]
  expect(ledger.attempt(grant(a, { unavailable }))).toMatchObject({ refused: 'budget' })
  ledger.act(grant(c, { unavailable, failing: true }))
  expect(ledger.attempt(grant(b, { failing: true }))).toMatchObject({ refused: 'budget' })
})

test('a host that is not in the plan waits until the rollout ends before it updates', () => {
  const ledger = group().roll('v1').start('v2')
  expect(ledger.attempt(grant(outsider, { converge: 'app' }))).toMatchObject({ refused: 'turn' })
  expect(ledger.order('pause').attempt(grant(outsider, { converge: 'app' }))).toMatchObject({ refused: 'phase' })
  ledger
    .order('resume')
    .finish()
    .act(grant(outsider, { converge: 'app' }))
  expect(ledger.value.permits).toMatchObject([{ node: outsider, kind: 'renew' }])
  expect(ledger.attempt(grant(a, { converge: 'app' }))).toMatchObject({ refused: 'budget' })
})

test('encodes a request for a permit to catch up on a missed rollout so that fleetd 0.1 ignores it', () => {
  const { value } = group().roll('v1')
  const action = { ...grant(outsider, { converge: 'app' }), unavailable: [], now: NOW }
  const ballot = { round: 1, node: a }
  const request = { type: 'accept', group: 'web', epoch: 1, ballot, value, change: { from: value, action }, plan: null }
  const bytes = encodeRequest(request as never)
  expect(decode(bytes, 1e6)).toMatchObject({ change: null })
  expect(decodeRequest(bytes, undefined as never)).toEqual(request)
  expect(decode(encodeProposal('web', action), 1e6)).not.toHaveProperty('action')
  expect(decodeProposal(encodeProposal('web', action))).toEqual({ group: 'web', action })
})

test('does not replace a missing canary with a written-off host', () => {
  const ledger = group().roll('v1').start('v2', { canary: 1 }).act({ type: 'write-off', node: b, reason: 'gone' })
  expect(seatFor(ledger, c, [a])).toBe(a)
})

test('a host stops standing in for an absent canary once the canary returns', () => {
  const ledger = group()
    .roll('v1')
    .start('v2', { canary: 1 })
    .act(grant(b, { seat: a }))
  expect([seatFor(ledger, b, [a]), seatFor(ledger, b, [])]).toEqual([a, undefined])
})
