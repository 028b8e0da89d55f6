import { encode } from '@msgpack/msgpack'
import { expect, test } from 'vitest'
import * as z from 'zod'
import { decodeMap, parseMessage, textMap } from '../../../../daemon/api/serf/codec.ts'

const tagsIn = (json: string) => parseMessage(z.object({ Tags: textMap }), decodeMap(encode(JSON.parse(json)))).Tags

test("a tag may have the name of one of an object's properties", () => {
  expect(Object.entries(tagsIn('{"Tags":{"constructor":"a","prototype":"b",":":"c"}}'))).toEqual([
    ['constructor', 'a'],
    ['prototype', 'b'],
    [':', 'c'],
  ])
})

test('no key sets the prototype of a message', () => {
  expect(tagsIn('{"__proto__":{"Tags":{"role":"web"}}}')).toEqual({})
})
