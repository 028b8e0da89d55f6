import { describe, expect, it } from 'vitest'
import { printable, printableJson } from '../../../../cli/apps/status/logs.ts'
import { lineCount, sinceTime } from '../../../../cli/input/values.ts'

describe('log line escaping', () => {
  it.each([
    ['\x1b[31mred\x1b[0m\tü', 'red\tü'],
    ['\x1b]52;c;aGk=\x07\x1b[2Jtext', 'text'],
    ['a\rb\x08\x1bc', 'a\\rb\\x08\\x1bc'],
    ['\x1b\x1b[0m[2J', '\\x1b[2J'],
    ['\u009b2J\u202e', '\\u009b2J\\u202e'],
  ])('shows %j as %j', (line, shown) => expect(printable(line)).toBe(shown))

  it('escapes control characters in JSON output without losing data', () => {
    const text = '\x1b[2J\u009b\u202e\x7f'
    expect(printableJson(text)).toMatch(/^[ -~]+$/)
    expect(JSON.parse(printableJson(text))).toBe(text)
  })
})

describe('logs options', () => {
  it.each([
    ['10m', 600],
    ['1h30m', 5_400],
    ['1h 30m', 5_400],
    ['2d ago', 172_800],
  ])('accepts the relative time --since %s', (text, seconds) => {
    const before = Date.now()
    const at = sinceTime(text) + seconds * 1000
    expect(at >= before && at <= Date.now()).toBe(true)
  })

  it.each(['2025-01-31T09:00:00Z', '2025-01-31 10:00+01:00', '2025-01-31 09:00:00 UTC', '1738314000'])(
    'accepts the timestamp --since %s',
    text => expect(sinceTime(text)).toBe(Date.UTC(2025, 0, 31, 9)),
  )

  it.each(['', '10', 'soon', '10 months', '2025-02-30', '2025-01-31T25:00'])('rejects --since %j', text =>
    expect(() => sinceTime(text)).toThrow('such as 10m'),
  )

  it.each(['-1', '1.5', 'ten'])('rejects --tail %s', text => expect(() => lineCount(text)).toThrow('number of lines'))
})
