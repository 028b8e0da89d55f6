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
    async handOver(to, { answers }) {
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
  ['to the neighbour that brought the query', [via, asker], [via], [via]],
  ['to the asker when the neighbour fails, who is tried once', [asker], [via, asker], [asker]],
  [
    'to gossip when both fail, the asker twice for each',
    [],
    [via, asker, asker, 'stranded'],
    [asker, asker, 'stranded'],
  ],
])('answers go in batches %s', async (_what, reachable, first, second) => {
  const { pass, tried } = returnPath(...reachable)
  for (let count = 0; count < MAX_BATCH + 3; count++) pass(child, one(300))
  await eventually('both batches', () => tried.length === first.length + second.length, { everyMs: 1 })
  expect(tried).toEqual([...first.map(to => [to, MAX_BATCH]), ...second.map(to => [to, 3])])
})

test('what there is no room for is refused, and there is room again once the rest has gone', async () => {
  const { pass, tried } = returnPath(via)
  const fill = (): void => {
    for (let count = 0; count < 200; count++) pass(nodeNumber(10 + count), one(LIMITS.queryResponse))
  }
  expect(fill).toThrow(expect.objectContaining({ code: 'unavailable' }))
  await eventually('some to have gone', () => tried.length > 2, { everyMs: 1 })
  expect(tried[0]).toEqual([via, 2])
  pass(child, one(LIMITS.queryResponse))
})

test('who hands in rubbish is refused beyond its share, and keeps nobody waiting', async () => {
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

test('answers to a query that did not come this way are refused', () => {
  const other = { ...one(1), query: sha256(Buffer.from('another')) }
  expect(() => returnPath(via).pass(child, other)).toThrow(expect.objectContaining({ code: 'not-found' }))
})
