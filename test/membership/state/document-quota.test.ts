import { expect, test } from 'vitest'
import { MAX_DOCUMENTS } from '../../../membership/state/document-quota.ts'
import { createNodeIndex } from '../../../membership/state/node-index.ts'
import { createTable } from '../../../membership/state/table.ts'
import { type DocumentKind, encodeDocument, sha256 } from '../../../protocol/index.ts'

test.each([
  ['number', 16, MAX_DOCUMENTS],
  ['size', 256_000, 262],
])('plans that fill the document quota (%s) do not block revocations or policies', (_, size, fitting) => {
  const table = createTable(createNodeIndex())
  const idOf = (name: string) => sha256(Buffer.from(name))
  const plan = encodeDocument('plan', new Uint8Array(size))
  const add = (kind: DocumentKind) => table.addDocument(idOf(kind), encodeDocument(kind, new Uint8Array(size)))
  let count = 0
  while (table.addDocument(idOf(`${count}`), plan)) count += 1
  expect(count).toBe(fitting)
  expect(table.hasRoomFor(plan)).toBe(false)
  expect([add('copies'), add('revocation'), add('policy'), add('recovery')]).toEqual([false, true, true, true])
  table.removeDocument(idOf('0'))
  expect(add('plan')).toBe(true)
})
