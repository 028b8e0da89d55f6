import { expect, test } from 'vitest'
import {
  cosign,
  decode,
  decodeDocument,
  documentId,
  encode,
  encodeDocument,
  generateKeyPair,
  REVOCATION,
  sha256,
  sign,
} from '../../../protocol/index.ts'
import { fleet, NOW, node, refusal, thrown } from '../fleet.ts'

const home = fleet()
const revocation = sign(REVOCATION, home.id, NOW, { node: node(home).id, reason: 'stolen' }, [home.operator])
const document = encodeDocument('revocation', revocation.bytes)

test('a document round-trips, and has the same ID as the signed statement inside it', () => {
  expect(decodeDocument(document)).toMatchObject({ kind: 'revocation' })
  expect(Buffer.compare(decodeDocument(document).statement, revocation.bytes)).toBe(0)
  expect(documentId(document)).toBe(revocation.id)
})

test("extra signatures and non-canonical length encodings do not change a document's ID", () => {
  const cosigned = cosign(REVOCATION, revocation, generateKeyPair())
  expect(documentId(encodeDocument('revocation', cosigned.bytes))).toBe(revocation.id)
  // Encode the envelope non-canonically, with a four-byte length prefix instead of the shortest one.
  const { byteLength } = revocation.bytes
  const length = Buffer.alloc(5, 0xc6)
  length.writeUInt32BE(byteLength, 1)
  const long = Buffer.concat([Buffer.from([0x92]), encode('revocation'), length, revocation.bytes])
  expect(decode(long, 10_000)).toHaveLength(2)
  expect(documentId(long)).toBe(revocation.id)
  const other = sign(REVOCATION, home.id, NOW, { node: node(home).id, reason: 'stolen' }, [home.operator])
  expect(documentId(encodeDocument('revocation', other.bytes))).not.toBe(revocation.id)
})

test('rejects a document of an unknown kind and suggests an upgrade, but still computes its ID', () => {
  const later = encode(['freeze', revocation.bytes])
  expect(thrown(() => decodeDocument(later))).toEqual(refusal('refused', /the kind "freeze".*upgrade fleetd/))
  expect(documentId(later)).toBe(revocation.id)
})

test.each([
  ['no content', new Uint8Array()],
  ['an invalid kind', encode(['\u001b[2J', revocation.bytes])],
  ['an extra element', encode(['revocation', revocation.bytes, 1])],
  ['a string as its statement', encode(['revocation', 'text'])],
])('rejects a document with %s, and computes its ID by hashing the raw bytes', (_, bytes) => {
  expect(thrown(() => decodeDocument(bytes))).toEqual(refusal('corrupt'))
  expect(documentId(bytes)).toBe(sha256(bytes))
})
