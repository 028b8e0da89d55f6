import { expect, test } from 'vitest'
import { lan, type MembershipEffect } from '../../membership/index.ts'
import { BUCKETS } from '../../membership/state/digest-tree.ts'
import type { Frame, Key } from '../../membership/state/frames.ts'
import type { NodeId } from '../../protocol/index.ts'
import { type Bench, bench, healthReport, nodeNumber, record } from './support.ts'

const [PEER, NOISY] = [nodeNumber(1), nodeNumber(2)]
const sentTo = (peer: NodeId, effects: readonly MembershipEffect[]): string[] =>
  effects.flatMap(effect => (effect.type === 'send' && effect.peer === peer ? [effect.frame.type] : []))
const say = (it: Bench, peer: NodeId, frame: Frame): string[] => sentTo(peer, it.give({ type: 'frame', peer, frame }))

let seq = 0
function storm(it: Bench): void {
  it.hear({ kind: 'record', statement: record(NOISY) })
  for (let count = 0; count < 150; count++) it.hear({ kind: 'vitals', statement: healthReport(NOISY, { seq: ++seq }) })
}

test('syncs with a newly connected peer immediately, except during a burst of gossip', () => {
  expect(sentTo(PEER, bench().give({ type: 'linkUp', peer: PEER }))).toEqual(['digest'])
  const it = bench()
  storm(it)
  expect(sentTo(PEER, it.give({ type: 'linkUp', peer: PEER }))).toEqual([])
  expect(sentTo(PEER, it.pass(1_500))).toEqual(['digest'])
})

test('constant gossip does not prevent a sync with a new peer', () => {
  const it = bench()
  storm(it)
  const effects = it.give({ type: 'linkUp', peer: PEER })
  for (let passed = 0; passed < lan().unwantedGrace / 2; passed += 500) {
    storm(it)
    effects.push(...it.pass(500))
  }
  expect(sentTo(PEER, effects)).toContain('digest')
})

test("a node with a sync backlog ignores a peer's first sync request but answers the second", () => {
  const it = bench()
  for (const peer of [PEER, NOISY]) it.give({ type: 'linkUp', peer })
  const invented = (index: number): Key => ({
    node: nodeNumber(10 + index),
    record: [1, 0, 1, 1],
    healthReport: null,
    claims: [],
  })
  const members = Array.from({ length: 200 }, (_, index) => invented(index))
  expect(say(it, NOISY, { type: 'offer', members, documents: [] })).toEqual(['want'])
  const empty: Frame = { type: 'digest', digests: new Array(2 * BUCKETS).fill(0) }
  expect(say(it, PEER, empty)).toEqual([])
  expect(say(it, PEER, empty)).toEqual(['keys'])
})
