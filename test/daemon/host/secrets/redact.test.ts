import { hash } from 'node:crypto'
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
  ['verbatim', VALUE],
  ['in JSON', JSON.stringify(VALUE).slice(1, -1)],
  ['in ASCII-only JSON', 'p\\"\\u00e4$s/w+rd <&> \\\\(1)'],
  ['as Node.js inspects it', inspect(VALUE).slice(1, -1)],
  ['in a URL', encodeURIComponent(VALUE)],
  ['in a form', new URLSearchParams({ a: VALUE }).toString().slice(2)],
  ['in base64', Buffer.from(VALUE).toString('base64')],
  ['in hex', Buffer.from(VALUE).toString('hex')],
])('redacts a secret printed %s', (_, printed) => {
  expect(redacted(`a=${printed}, b=${printed}\n`, VALUE)).toBe('a=[redacted], b=[redacted]\n')
})

test.each(['u:', 'us:', 'use:'])('redacts a secret that is base64-encoded after the prefix %s', user => {
  expect(redacted(`Basic ${btoa(`${user}correct-horse-battery`)}`, 'correct-horse-battery')).toMatch(
    /^Basic .{2,8}\[redacted\].{0,4}$/,
  )
})

test('redacts single lines of a multi-line secret, and the password of a URL', () => {
  const key = '{\r\n  MIIEvQIBADANBgkqhkiG\r\n  9w0BAQEFAASCBKcwggSj\r\n}\r\n'
  expect(redacted('web-1 | 9w0BAQEFAASCBKcwggSj }', key)).toBe('web-1 | [redacted] }')
  expect(redacted('bad password hunter@2024!', 'postgres://app:hunter%402024!@db/shop')).toBe('bad password [redacted]')
})

test('fully redacts overlapping and nested secrets', () => {
  expect(redacted('<abcdefgh-12345678>', 'abcdefgh-123', 'h-12345678')).toBe('<[redacted]>')
  expect(redacted('<abcdefgh-12345678>', 'abcdefgh', 'abcdefgh-12345678')).toBe('<[redacted]>')
})

test('redacts a secret that is cut off at the start or end of the text', () => {
  const value = 'sk_live_0123456789abcdefghij'
  expect(redacted(`${value.slice(5)} and ${value.slice(0, -5)}`, value)).toBe('[redacted] and [redacted]')
})

test('redacts a short secret only as a whole word, and ignores very short secrets', () => {
  expect(redacted('test: the latest tests', 'test')).toBe('[redacted]: the latest tests')
  expect(redacted('1 of 10 is on', '1', 'on', '')).toBe('1 of 10 is on')
})

test('scanning a log for 1,000 secrets reads about as many characters as scanning it for one', () => {
  const values = Array.from({ length: 1000 }, (_, at) => hash('sha256', `${at}`, 'base64'))
  const log = 'GET /products/42 200 12ms "Mozilla/5.0"\n'.repeat(200)
  const text = log + values[500]
  const readsFor = (secrets: string[]): number => {
    let reads = 0
    const counted = new Proxy(Object(text), {
      get(target, key) {
        reads++
        return typeof target[key] === 'function' ? target[key].bind(text) : target[key]
      },
    })
    expect(redacted(counted, ...secrets)).toBe(`${log}[redacted]`)
    return reads
  }
  const forOne = readsFor([values[500]!])
  // Check that the proxy counts every character read. A native string search for each secret would bypass the count.
  expect(forOne).toBeGreaterThan(log.length)
  expect(readsFor(values)).toBeLessThan(1.5 * forOne)
})
