import { expect, test } from 'vitest'
import { parseValue } from '../../../../cli/apps/secrets/value.ts'
import { LIMITS } from '../../../../protocol/index.ts'
import { refusal, thrown } from '../../../protocol/fleet.ts'

test.each([
  ['pässword\n', 'pässword'],
  ['password\r\n', 'password'],
  ['\ufeffpassword\r\n', 'password'],
  [' password \n', ' password '],
  ['line 1\r\nline 2\r\n', 'line 1\r\nline 2\r\n'],
])('reads the input %j as the secret value %j, but keeps the input unchanged with --raw', (input, value) => {
  expect(parseValue(Buffer.from(input), false)).toBe(value)
  expect(parseValue(Buffer.from(input), true)).toBe(input)
})

test('a file that PowerShell wrote in UTF-16 is read as text', () => {
  expect(parseValue(Buffer.from('\ufeffpässword\r\n', 'utf16le'), false)).toBe('pässword')
})

test('accepts a maximum-length value with a trailing newline', () => {
  expect(parseValue(Buffer.from(`${'x'.repeat(LIMITS.secretValue)}\n`), false)).toHaveLength(LIMITS.secretValue)
})

test.each([
  ['nothing but a newline', Buffer.from('\n'), /empty/],
  ['a NUL', Buffer.from('a\0b'), /base64/],
  ['bytes that are not UTF-8', Buffer.from([0x61, 0xe4]), /base64/],
  ['too many bytes', Buffer.from('ä'.repeat(LIMITS.secretValue / 2 + 1)), /64 KiB/],
])('input with %s is refused', (_, input, message) => {
  expect(thrown(() => parseValue(input, false))).toEqual(refusal('bad-input', message))
})
