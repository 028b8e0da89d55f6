import * as fc from 'fast-check'
import { expect, test } from 'vitest'
import { createNodeIndex } from '../../../membership/state/node-index.ts'
import { createTable, type MembershipTable } from '../../../membership/state/table.ts'
import type { NodeId } from '../../../protocol/index.ts'
import { dismissal, healthReport, nodeNumber, record, suspicion } from '../support.ts'

type Op = (table: MembershipTable) => void

const node = fc.integer({ min: 1, max: 3 }).map(nodeNumber)
const small = fc.integer({ min: 1, max: 3 })
const anyRecord = fc
  .record({ node, epoch: small, seq: small, left: fc.boolean(), tag: fc.integer({ min: 0, max: 1 }) })
  .map(({ node: id, epoch, seq, left, tag }): Op => {
    const statement = record(id, { epoch, seq, presence: left ? 'left' : 'here', tags: { tag: String(tag) } })
    return table => table.mergeRecord(statement)
  })
const anyHealthReport = fc
  .record({ node, epoch: small, seq: small, reason: fc.constantFrom('', 'x') })
  .map(({ node: id, ...rest }): Op => {
    const statement = healthReport(id, rest)
    return table => table.mergeHealthReport(statement)
  })
const anySuspicion = fc
  .record({ node, observer: fc.integer({ min: 4, max: 6 }), epoch: small, seq: small, refused: fc.boolean() })
  .map(({ node: id, observer, epoch, seq, refused }): Op => {
    const statement = suspicion(id, { epoch, seq, evidence: refused ? 'refused' : 'silence' })
    return table => table.mergeSuspicion(statement, nodeNumber(observer))
  })
const anyDismissal = fc
  .record({ node, epoch: small, seq: small, left: fc.boolean(), prune: fc.boolean() })
  .map(({ node: id, left, ...rest }): Op => {
    const statement = dismissal(id, { ...rest, presence: left ? 'left' : 'here' })
    return table => table.mergeDismissal(statement)
  })
const anyDocument = fc.integer({ min: 0, max: 3 }).map((index): Op => {
  const id = record(nodeNumber(100 + index)).id
  return table => table.addDocument(id, Uint8Array.of(index))
})
const ops = fc.array(fc.oneof(anyRecord, anyHealthReport, anySuspicion, anyDismissal, anyDocument), { maxLength: 30 })

const held = (table: MembershipTable): unknown => ({
  digests: table.digests(),
  documents: [...table.documents.keys()].sort(),
  entries: [...table.entries.values()]
    .map(entry => [
      entry.node,
      entry.record.id,
      entry.healthReport?.id,
      [...entry.suspicions].map(([observer, { id }]) => [observer, id]).sort(),
      entry.dismissals.map(({ id }) => id),
    ])
    .sort(),
})
const tableOf = (list: readonly Op[]): MembershipTable => {
  const table = createTable(createNodeIndex())
  for (const op of list) op(table)
  return table
}

test('the member table is the same regardless of the order or repetition of its updates', async () => {
  await fc.assert(
    fc.property(
      ops.chain(list => fc.tuple(fc.constant(list), fc.shuffledSubarray(list, { minLength: list.length }), ops)),
      ([list, shuffled]) => {
        expect(held(tableOf([...shuffled, ...list.slice(0, 5), ...shuffled]))).toEqual(held(tableOf(list)))
      },
    ),
  )
})

test('incremental digests match the digests of a rebuilt table', async () => {
  await fc.assert(
    fc.property(ops, list => {
      const table = tableOf(list)
      const again = createTable(createNodeIndex())
      for (const [id, bytes] of table.documents) again.addDocument(id, bytes)
      for (const entry of table.entries.values()) {
        again.mergeRecord(entry.record)
        if (entry.healthReport !== undefined) again.mergeHealthReport(entry.healthReport)
        for (const [observer, each] of entry.suspicions) again.mergeSuspicion(each, observer)
        for (const each of entry.dismissals) again.mergeDismissal(each)
      }
      expect(again.digests()).toEqual(table.digests())
      for (const id of [...table.entries.values()].map(entry => entry.node)) table.remove(id)
      for (const id of [...table.documents.keys()]) table.removeDocument(id)
      expect(table.digests().every(sum => sum === 0)).toBe(true)
    }),
  )
})

test('resolves conflicting records of the same incarnation deterministically', () => {
  const [a, b] = [record(nodeNumber(1), { name: 'a' }), record(nodeNumber(1), { name: 'b' })]
  const one = createTable(createNodeIndex())
  one.mergeRecord(a)
  one.mergeRecord(b)
  const other = createTable(createNodeIndex())
  other.mergeRecord(b)
  other.mergeRecord(a)
  expect(one.entries.get(nodeNumber(1))!.record.id).toBe(other.entries.get(nodeNumber(1))!.record.id)
  expect(one.digests()).toEqual(other.digests())
})

test('a member that left can rejoin only with a higher epoch', () => {
  const table = createTable(createNodeIndex())
  const id: NodeId = nodeNumber(1)
  table.mergeRecord(record(id, { seq: 2, presence: 'left' }))
  expect(table.mergeRecord(record(id, { seq: 9 }))).toBe(false)
  expect(table.mergeRecord(record(id, { epoch: 2 }))).toBe(true)
})

test('a newer record clears only the suspicions of older incarnations', () => {
  const table = createTable(createNodeIndex())
  const id = nodeNumber(1)
  table.mergeRecord(record(id))
  table.mergeSuspicion(suspicion(id), nodeNumber(2))
  table.mergeSuspicion(suspicion(id, { seq: 2 }), nodeNumber(3))
  table.mergeRecord(record(id, { seq: 2 }))
  expect([...table.entries.get(id)!.suspicions.keys()]).toEqual([nodeNumber(3)])
})
