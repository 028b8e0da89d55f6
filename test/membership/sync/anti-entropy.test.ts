import * as fc from 'fast-check'
import { expect, test } from 'vitest'
import { encodeFrame, type Frame, MAX_WANTED } from '../../../membership/state/frames.ts'
import { createNodeIndex } from '../../../membership/state/node-index.ts'
import { createTable, type MembershipTable } from '../../../membership/state/table.ts'
import {
  answerDigests,
  answerParts,
  createPuller,
  itemFrames,
  lackedBy,
  offersFor,
} from '../../../membership/sync/anti-entropy.ts'
import {
  type Digest,
  documentId,
  LIMITS,
  millis,
  type NodeId,
  type NodeRecord,
  type Statement,
} from '../../../protocol/index.ts'
import { caseCount, SWEEP } from '../../sim/seeds.ts'
import { nodeNumber, record, T0 } from '../support.ts'

const now = millis(T0)
const [A, B] = [nodeNumber(1), nodeNumber(2)]

/** Runs an anti-entropy exchange between two tables to completion. Returns the number of items and bytes sent. */
function exchange(
  a: MembershipTable,
  b: MembershipTable,
  said: ReadonlyMap<string, Statement<NodeRecord>>,
): { items: number; bytes: number } {
  const cost = { items: 0, bytes: 0 }
  const sides = [
    { table: a, puller: createPuller(), other: B },
    { table: b, puller: createPuller(), other: A },
  ] as const
  const inbox: [to: 0 | 1, frame: Frame][] = [[1, { type: 'digest', digests: a.digests() }]]
  for (let next = inbox.shift(); next !== undefined; next = inbox.shift()) {
    const [to, frame] = next
    const { table, puller, other } = sides[to]
    const reply = (each: Frame | undefined): void => {
      if (each !== undefined) inbox.push([to === 0 ? 1 : 0, each])
    }
    const { byteLength } = encodeFrame(frame)
    cost.bytes += byteLength
    expect(byteLength).toBeLessThan(LIMITS.linkFrame)
    switch (frame.type) {
      case 'digest':
        answerDigests(table, frame.digests).forEach(reply)
        break
      case 'parts':
        answerParts(table, frame).forEach(reply)
        break
      case 'keys':
        reply(puller.ask(now, other, lackedBy(table, frame)))
        offersFor(table, frame).forEach(reply)
        break
      case 'offer':
        reply(puller.ask(now, other, lackedBy(table, frame)))
        break
      case 'want':
        itemFrames(table, frame).forEach(reply)
        break
      case 'items':
        for (const [kind, bytes] of frame.items) {
          cost.items += 1
          if (kind === 'document') table.addDocument(documentId(bytes), bytes)
          else table.mergeRecord(said.get(documentId(bytes))!)
        }
        if (frame.last) reply(puller.answered(now, other))
        break
      default:
        throw new Error(`unexpected ${frame.type}`)
    }
  }
  return cost
}

test('any two member tables converge after one exchange', async () => {
  const pile = fc.array(fc.record({ node: fc.nat({ max: 300 }), seq: fc.integer({ min: 1, max: 3 }) }), {
    maxLength: 200,
  })
  const docs = fc.array(fc.nat({ max: 30 }), { maxLength: 20 })
  await fc.assert(
    fc.property(pile, pile, docs, docs, (mine, theirs, myDocs, theirDocs) => {
      const said = new Map<string, Statement<NodeRecord>>()
      const fill = (table: MembershipTable, list: typeof mine, documents: readonly number[]): void => {
        for (const { node, seq } of list) {
          const statement = record(nodeNumber(node), { seq })
          said.set(documentId(statement.bytes), statement)
          table.mergeRecord(statement)
        }
        for (const each of documents) {
          const bytes = Buffer.from(`document ${each}`)
          table.addDocument(documentId(bytes), bytes)
        }
      }
      const [a, b] = [createTable(createNodeIndex()), createTable(createNodeIndex())]
      fill(a, mine, myDocs)
      fill(b, theirs, theirDocs)
      exchange(a, b, said)
      expect(a.digests()).toEqual(b.digests())
      expect(a.entries.size).toBe(b.entries.size)
      expect(a.documents.size).toBe(b.documents.size)
    }),
    { numRuns: caseCount(40) },
  )
})

test.runIf(SWEEP)('sync traffic is proportional to the difference, not to fleet size', () => {
  const said = new Map<string, Statement<NodeRecord>>()
  const nodeIndex = createNodeIndex()
  const [a, b] = [createTable(nodeIndex), createTable(nodeIndex)]
  for (let index = 0; index < 10_000; index++) {
    const statement = record(nodeNumber(index))
    said.set(documentId(statement.bytes), statement)
    a.mergeRecord(statement)
    b.mergeRecord(statement)
  }
  expect(exchange(a, b, said)).toMatchObject({ items: 0 })
  const news = record(nodeNumber(77), { seq: 2 })
  said.set(documentId(news.bytes), news)
  a.mergeRecord(news)
  const { items, bytes } = exchange(a, b, said)
  expect(items).toBe(1)
  expect(bytes).toBeLessThan(2_500)
})

test.each([
  ['has fewer entries', 40, 1],
  ['has more entries', 1, 40],
  ['has different entries', 2, 3],
])('large tables converge when the initiator %s', (_what, mine, theirs) => {
  const said = new Map<string, Statement<NodeRecord>>()
  const nodeIndex = createNodeIndex()
  const [a, b] = [createTable(nodeIndex), createTable(nodeIndex)]
  for (let index = 0; index < 4_000; index++) {
    const statement = record(nodeNumber(index))
    const document = Buffer.from(`document ${index}`)
    said.set(documentId(statement.bytes), statement)
    for (const table of [index % mine === 0 ? a : undefined, index % theirs === 0 ? b : undefined]) {
      table?.mergeRecord(statement)
      table?.addDocument(documentId(document), document)
    }
  }
  exchange(a, b, said)
  // One exchange offers at most MAX_KEYS entries, so run the reverse exchange too, as happens on every new link.
  if (mine === 1) exchange(b, a, said)
  expect(a.digests()).toEqual(b.digests())
})

test('requests an entry from one peer at a time, and asks another if that peer disconnects', () => {
  const puller = createPuller()
  const names = { members: [nodeNumber(5)], documents: [] }
  expect(puller.ask(now, A, names)).toMatchObject({ type: 'want', members: [nodeNumber(5)] })
  expect(puller.ask(now, B, names)).toBeUndefined()
  puller.drop(A)
  expect(puller.missed(now)).toBe(true)
  expect(puller.ask(now, B, names)).toMatchObject({ type: 'want', members: [nodeNumber(5)] })
})

test('times out a peer that does not send the requested entries', () => {
  const puller = createPuller()
  const names = { members: [nodeNumber(5)], documents: [] }
  puller.ask(now, A, names)
  const late = millis(puller.nextAt())
  expect(puller.missed(millis(late - 1))).toBe(false)
  expect(puller.missed(late)).toBe(true)
  expect(puller.backlog()).toBe(0)
})

test('requests a large backlog in batches, one batch at a time', () => {
  const puller = createPuller()
  const members: NodeId[] = Array.from({ length: MAX_WANTED + 10 }, (_, index) => nodeNumber(index))
  const first = puller.ask(now, A, { members, documents: [] as Digest[] })
  const second = puller.answered(now, A)
  expect(first).toMatchObject({ members: members.slice(0, MAX_WANTED) })
  expect(second).toMatchObject({ members: members.slice(MAX_WANTED) })
  expect(puller.answered(now, A)).toBeUndefined()
  expect(puller.backlog()).toBe(0)
})

test('deduplicates and caps the items of a sync reply', () => {
  const table = createTable(createNodeIndex())
  const ids = Array.from({ length: 20 }, (_, at) => {
    const bytes = new Uint8Array(256 * 1024).fill(at)
    table.addDocument(documentId(bytes), bytes)
    return documentId(bytes)
  })
  const once = itemFrames(table, { members: [], documents: [ids[0]!, ids[0]!, ids[0]!] })
  expect(once.flatMap(frame => (frame.type === 'items' ? frame.items : []))).toHaveLength(1)
  expect(once.at(-1)).toMatchObject({ last: true })
  const frames = itemFrames(table, { members: [], documents: ids })
  expect(frames.flatMap(frame => (frame.type === 'items' ? frame.items : []))).toHaveLength(8)
  expect(frames.some(frame => frame.type === 'items' && frame.last)).toBe(false)
})

test('limits the queue of records to fetch when a neighbour announces too many', () => {
  const puller = createPuller()
  for (let offer = 0; offer < 50; offer++)
    puller.ask(now, A, {
      members: Array.from({ length: 2_000 }, (_, index) => `${offer} ${index}` as NodeId),
      documents: [],
    })
  expect(puller.backlog()).toBe(60_000 + MAX_WANTED)
})
