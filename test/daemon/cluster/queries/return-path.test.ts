import { expect, test } from 'vitest'
import { createReturnPath } from '../../../../daemon/cluster/queries/return-path.ts'
import { type Batch, MAX_BATCH } from '../../../../daemon/cluster/queries/wire.ts'
import { LIMITS, millis, type NodeId, sha256 } from '../../../../protocol/index.ts'
import { nodeNumber } from '../../../membership/support.ts'
import { eventually } from '../../../support/wait.ts'

const [via, asker, child] = [nodeNumber(1), nodeNumber(2), nodeNumber(3)]
const query = sha256(Buffer.from('query'))

function returnPath(...reachable: NodeId[]) {
  const tried: [NodeId | 'stranded', number][] = []
  const sizes: number[] = []
  const { pass } = createReturnPath({
    inbox: { origin: (_now, id) => (id === query ? { via, asker, deadline: millis(1) } : undefined) },
    now: () => millis(0),
    async forward(to, { answers }) {
      tried.push([to, answers.length])
      sizes.push(...answers.map(({ byteLength }) => byteLength))
      return reachable.includes(to)
    },
    stranded: ({ answers }) => void tried.push(['stranded', answers.length]),
  })
  return { pass, tried, sizes }
}
const one = (bytes: number): Batch => ({ query, answers: [new Uint8Array(bytes)] })

test.each([
  ['to the neighbour that forwarded the query', [via, asker], [via], [via]],
  ['to the originator after one failed try of the neighbour', [asker], [via, asker], [asker]],
  [
    'by gossip when the neighbour and the originator are unreachable',
    [],
    [via, asker, asker, 'stranded'],
    [asker, asker, 'stranded'],
  ],
])('sends batches of query responses %s', async (_what, reachable, first, second) => {
  const { pass, tried } = returnPath(...reachable)
  for (let count = 0; count < MAX_BATCH + 3; count++) pass(child, one(300))
  await eventually('both batches', () => tried.length === first.length + second.length, { everyMs: 1 })
  expect(tried).toEqual([...first.map(to => [to, MAX_BATCH]), ...second.map(to => [to, 3])])
})

test('rejects responses while the queue is full and accepts them after it drains', async () => {
  const { pass, tried } = returnPath(via)
  const fill = (): void => {
    for (let count = 0; count < 200; count++) pass(nodeNumber(10 + count), one(LIMITS.queryResponse))
  }
  expect(fill).toThrow(expect.objectContaining({ code: 'unavailable' }))
  await eventually('some to have gone', () => tried.length > 2, { everyMs: 1 })
  expect(tried[0]).toEqual([via, 2])
  pass(child, one(LIMITS.queryResponse))
})

test('limits a flooding peer to its share of the queue without delaying other peers', async () => {
  const { pass, sizes } = returnPath(via)
  const flood = (): void => {
    for (let count = 0; count < 100; count++)
      pass(child, { query, answers: new Array(MAX_BATCH).fill(new Uint8Array()) })
  }
  expect(flood).toThrow(expect.objectContaining({ code: 'unavailable' }))
  pass(nodeNumber(4), one(300))
  await eventually('a batch', () => sizes.length > 0, { everyMs: 1 })
  expect(sizes.indexOf(300)).toBe(1)
})

test('rejects responses to a query that this node did not forward', () => {
  const other = { ...one(1), query: sha256(Buffer.from('another')) }
  expect(() => returnPath(via).pass(child, other)).toThrow(expect.objectContaining({ code: 'not-found' }))
})
