import { randomBytes } from 'node:crypto'
import { inspect } from 'node:util'
import { expect, test } from 'vitest'
import { Redactor } from '../../../../daemon/host/secrets/redact.ts'

function redacted(text: string, ...values: string[]): string {
  const redactor = new Redactor()
  for (const value of values) redactor.add(value)
  return redactor.redact(text)
}

const VALUE = 'p"ä$s/w+rd <&> \\(1)'

test.each([
  ['as it is', VALUE],
  ['in JSON', JSON.stringify(VALUE).slice(1, -1)],
  ['in ASCII-only JSON', 'p\\"\\u00e4$s/w+rd <&> \\\\(1)'],
  ['as Node.js inspects it', inspect(VALUE).slice(1, -1)],
  ['in a URL', encodeURIComponent(VALUE)],
  ['in a form', new URLSearchParams({ a: VALUE }).toString().slice(2)],
  ['in base64', Buffer.from(VALUE).toString('base64')],
  ['in hex', Buffer.from(VALUE).toString('hex')],
])('a value is replaced %s', (_, printed) => {
  expect(redacted(`a=${printed}, b=${printed}\n`, VALUE)).toBe('a=[redacted], b=[redacted]\n')
})

test.each(['u:', 'us:', 'use:'])('a value is replaced inside the base64 of %s and the value', user => {
  expect(redacted(`Basic ${btoa(`${user}correct-horse-battery`)}`, 'correct-horse-battery')).toMatch(
    /^Basic .{2,8}\[redacted\].{0,4}$/,
  )
})

test('single lines of a value, and the password of a URL, are replaced', () => {
  const key = '{\r\n  MIIEvQIBADANBgkqhkiG\r\n  9w0BAQEFAASCBKcwggSj\r\n}\r\n'
  expect(redacted('web-1 | 9w0BAQEFAASCBKcwggSj }', key)).toBe('web-1 | [redacted] }')
  expect(redacted('bad password hunter@2024!', 'postgres://app:hunter%402024!@db/shop')).toBe('bad password [redacted]')
})

test('values that overlap or contain each other leave no part behind', () => {
  expect(redacted('<abcdefgh-12345678>', 'abcdefgh-123', 'h-12345678')).toBe('<[redacted]>')
  expect(redacted('<abcdefgh-12345678>', 'abcdefgh', 'abcdefgh-12345678')).toBe('<[redacted]>')
})

test('a value that the start or the end of the text cuts off is replaced', () => {
  const value = 'sk_live_0123456789abcdefghij'
  expect(redacted(`${value.slice(5)} and ${value.slice(0, -5)}`, value)).toBe('[redacted] and [redacted]')
})

test('a short value is replaced only as a word, and a very short one not at all', () => {
  expect(redacted('test: the latest tests', 'test')).toBe('[redacted]: the latest tests')
  expect(redacted('1 of 10 is on', '1', 'on', '')).toBe('1 of 10 is on')
})

test('a megabyte of log is searched for a thousand values in under a second of CPU time', () => {
  const redactor = new Redactor()
  const values = Array.from({ length: 1000 }, () => randomBytes(24).toString('base64'))
  for (const value of values) redactor.add(value)
  const log = 'GET /products/42 200 12ms "Mozilla/5.0"\n'.repeat(26_000)
  const before = process.cpuUsage()
  const result = redactor.redact(log + values[500])
  expect(process.cpuUsage(before).user).toBeLessThan(1_000_000)
  expect(result === `${log}[redacted]`).toBe(true)
})
