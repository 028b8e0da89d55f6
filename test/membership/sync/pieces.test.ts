import { expect, test } from 'vitest'
import { bench, nodeNumber, record } from '../support.ts'

test.each([
  [16, 16],
  [20, 0],
])('the pieces of a frame count together: of %i new records, %i are gossiped', (count, gossiped) => {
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
