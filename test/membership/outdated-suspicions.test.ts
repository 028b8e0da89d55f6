import { expect, test } from 'vitest'
import type { MembershipEffect, VerifiedStatement } from '../../membership/index.ts'
import { decodeGossip, type Frame } from '../../membership/state/frames.ts'
import { decode, LIMITS, RECORD } from '../../protocol/index.ts'
import { bench, dismissal, nodeNumber, record, suspicion } from './support.ts'

const [self, peer] = [nodeNumber(0), nodeNumber(1)]

/**
 * Has a peer send this node a suspicion or a force-leave (`dismissal`) about the node's own incarnation `version`, as
 * part of a sync. Returns the member records that the node sends in reply.
 */
function answers(kind: 'suspicion' | 'dismissal', version: { epoch: number; seq: number }): Uint8Array[] {
  const statement = kind === 'suspicion' ? suspicion(self, version) : dismissal(self, version)
  const heard = (kind === 'suspicion' ? { kind, statement, observer: peer } : { kind, statement }) as VerifiedStatement
  const at = bench({ epoch: 2, open: () => heard })
  at.hear({ kind: 'record', statement: record(peer) })
  at.give({ type: 'linkUp', peer })
  const frame: Frame = { type: 'items', items: [[kind, statement.bytes]], last: false }
  return at.give({ type: 'frame', peer, frame }).flatMap(recordsIn)
}
const recordsIn = (effect: MembershipEffect): Uint8Array[] => {
  if (effect.type !== 'send' || effect.peer !== peer) return []
  const { frame } = effect
  return frame.type === 'items' ? frame.items.filter(([kind]) => kind === 'record').map(([, bytes]) => bytes) : []
}

test.each(['suspicion', 'dismissal'] as const)(
  "a node sends its current record to a peer whose %s refers to the node's old incarnation",
  kind => {
    expect(answers(kind, { epoch: 1, seq: 9 })).toHaveLength(1)
  },
)

test("does not reply directly to a peer that suspects this node's current incarnation", () => {
  expect(answers('suspicion', { epoch: 2, seq: 1 })).toEqual([])
})

test('a node that learns during a sync that it is suspected gossips a newer record to refute that', () => {
  const statement = suspicion(self, { epoch: 2, seq: 1 })
  const at = bench({ epoch: 2, open: () => ({ kind: 'suspicion', statement, observer: peer }) })
  at.hear({ kind: 'record', statement: record(peer) })
  at.give({ type: 'linkUp', peer })
  const frame: Frame = { type: 'items', items: [['suspicion', statement.bytes]], last: false }
  const gossiped = [...at.give({ type: 'frame', peer, frame }), ...at.pass(500)]
    .flatMap(effect => (effect.type === 'publish' ? [decodeGossip(effect.message)] : []))
    .filter(([kind]) => kind === 'record')
    .map(([, bytes]) => decode(bytes, LIMITS.gossip))
  expect(gossiped).toMatchObject([[RECORD.domain, expect.any(Number), { node: self, epoch: 2, seq: 2 }]])
})
