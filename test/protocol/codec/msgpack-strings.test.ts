import { expect, test } from 'vitest'
import { extractStrings } from '../../../protocol/codec/msgpack-strings.ts'
import { encode } from '../../../protocol/index.ts'

test.each([0, 1, 31, 32, 255, 256, 65_535, 65_536])('decodes a string of %i characters unchanged', length => {
  for (const character of ['a', 'é', '\ufeff', '🚢']) {
    const text = character.repeat(length)
    const bytes = Uint8Array.from(encode([text, 'next']))
    expect(extractStrings(1, bytes.byteLength, bytes.buffer)).toBe(text)
  }
})
