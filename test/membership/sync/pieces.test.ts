import { expect, test } from 'vitest'
import { bench, healthReport, nodeNumber, record } from '../support.ts'

test.each([
  [16, 16],
  [20, 0],
])('gossips the records from a multi-part sync only if there are few (%i received, %i gossiped)', (count, gossiped) => {
  const peer = nodeNumber(1)
  const records = Array.from({ length: count }, (_, at) => record(nodeNumber(at + 1)))
  const statementOf = (bytes: Uint8Array) => records.find(each => each.bytes === bytes)!
  const node = bench({ open: (_kind, bytes) => ({ kind: 'record', statement: statementOf(bytes) }) })
  node.give({ type: 'linkUp', peer })
  const effects = records.flatMap(({ bytes }, at) =>
    node.give({
      type: 'frame',
      peer,
      frame: { type: 'items', items: [['record', bytes]], last: false, ...(at < count - 1 && { continues: true }) },
    }),
  )
  expect(effects.filter(({ type }) => type === 'publish')).toHaveLength(gossiped)
})

test.each([
  [{ seq: 2 }, true],
  [{ seq: 3 }, false],
  [{ epoch: 2, seq: 2 }, false],
])('detects whether a synced health report is the next in sequence: %o', (change, isNext) => {
  const peer = nodeNumber(1)
  const statement = healthReport(peer, change)
  const node = bench({ open: () => ({ kind: 'vitals', statement }) })
  node.give({ type: 'linkUp', peer })
  node.give({ type: 'gossip', heard: { kind: 'record', statement: record(peer) } })
  node.give({ type: 'gossip', heard: { kind: 'vitals', statement: healthReport(peer) } })
  const effects = node.give({
    type: 'frame',
    peer,
    frame: { type: 'items', items: [['vitals', statement.bytes]], last: true },
  })
  expect(effects.filter(each => each.type === 'publish').map(each => each.nextReportOf === peer)).toEqual([isNext])
})
