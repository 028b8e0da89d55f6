import { expect, test } from 'vitest'
import { millis } from '../../../protocol/index.ts'
import { bench, nodeNumber, record } from '../support.ts'

const [peer, other] = [nodeNumber(1), nodeNumber(2)]
const records = [record(peer), record(other)]
const keys = {
  type: 'keys',
  buckets: [],
  members: [peer, other].map(node => ({ node, record: [1, 1, 0, 0], healthReport: null, claims: [] })),
  documents: [],
} as const

/** A node that has just started, and has a link to `peer`. */
function started() {
  const node = bench({
    open: (_kind, bytes) => ({ kind: 'record', statement: records.find(each => each.bytes === bytes)! }),
  })
  const sent = node.give({ type: 'linkUp', peer })
  const receive = (frame: unknown) => node.give({ type: 'frame', peer, frame: frame as never })
  return { node, sent, receive, hasSynced: () => node.machine.hasSynced(millis(node.now)) }
}

const items = (index: number, last: boolean) => ({ type: 'items', items: [['record', records[index]!.bytes]], last })

test('the first sync completes once the records of all members listed by the peer have arrived', () => {
  const { node, receive, hasSynced } = started()
  receive({ type: 'items', items: [], last: true })
  expect(hasSynced()).toBe(false)
  receive(keys)
  receive(items(0, false))
  expect(hasSynced()).toBe(false)
  receive(items(1, true))
  expect(hasSynced()).toBe(true)
  expect(node.status(other)).toBe('alive')
})

test('the first sync completes at once if the peer has an identical member table', () => {
  const { sent, receive, hasSynced } = started()
  const digest = sent.flatMap(effect => (effect.type === 'send' && effect.frame.type === 'digest' ? effect.frame : []))
  receive(digest[0])
  expect(hasSynced()).toBe(true)
})

test('the first sync stays incomplete if the link breaks midway', () => {
  const { node, receive, hasSynced } = started()
  receive(keys)
  node.give({ type: 'linkDown', peer })
  node.pass(10_000)
  expect(hasSynced()).toBe(false)
})

test('a peer that lists members and never sends them delays the first sync by 30 s at most', () => {
  const { node, receive, hasSynced } = started()
  for (let second = 0; second < 30; second++) {
    receive(keys)
    expect(hasSynced()).toBe(false)
    node.pass(1_000)
  }
  expect(hasSynced()).toBe(true)
})
