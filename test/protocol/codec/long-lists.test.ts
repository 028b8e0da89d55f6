import { expect, test } from 'vitest'
import * as z from 'zod'
import { check, decode, decodeList, encode, fields, joinList } from '../../../protocol/index.ts'

test.each([0, 15, 16, 65_536])('a list of %i items can be encoded and decoded one item at a time', length => {
  const list = Array.from({ length }, (_, at) => (at % 1_000 === 1 ? ['text', { at }] : at))
  expect([...decodeList(encode(list))]).toEqual(list)
  expect(decode(joinList(list.map(encode)), 2 ** 20)).toEqual(list)
})

test.each([
  ['empty input', []],
  ['a map', [0x80]],
  ['a truncated header', [0xdc, 0]],
  ['too few elements', [0xdd, 0xff, 0xff, 0xff, 0xff, 1]],
  ['trailing bytes', [0x91, 1, 2]],
  ['an extension type', [0x91, 0xd4, 0, 0]],
])('decodeList rejects %s', (_, bytes) => {
  expect(() => [...decodeList(new Uint8Array(bytes))]).toThrow(expect.objectContaining({ code: 'corrupt' }))
})

const kind = z.string().transform(text => text.toUpperCase())
const plain = z.array(z.looseObject({ name: fields.label, kind, since: fields.time.optional() })).max(200)
const valid = { name: 'web-1', kind: 'drain' }

test.each([
  ['a valid element', [valid]],
  ['fields of a newer release, in any order', [{ newer: [1], since: 5, kind: 'x', name: 'a' }]],
  ['a field named __proto__', [JSON.parse('{"name":"a","kind":"x","__proto__":{"since":1}}')]],
  ['an invalid field', [{ ...valid, since: -1 }]],
  ['a missing element', [null]],
  ['too many elements', [valid, valid]],
])('the fast validator for long lists agrees with the regular one on a list with %s', (_, tail) => {
  const list = [...Array(199).fill(valid), ...tail]
  const [fast, expected] = [check(fields.fastIfLong(plain), list), check(plain, list)]
  expect(fast).toStrictEqual(expected)
  expect(JSON.stringify(fast)).toBe(JSON.stringify(expected))
})
