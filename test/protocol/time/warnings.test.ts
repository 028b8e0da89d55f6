import { expect, test } from 'vitest'
import { millis, parseWindow, parseWindows } from '../../../protocol/index.ts'
import { scheduleWarnings, windowWarnings } from '../../../protocol/time/warnings.ts'

const NOW = Date.parse('2027-01-08T12:00Z')
const warningsOf = (schedule: string, timezone = 'UTC'): string[] => scheduleWarnings({ schedule, timezone }, NOW)

test.each([
  ['BST', 'Asia/Dhaka'],
  ['bst', 'Asia/Dhaka'],
  ['AST', 'America/Anchorage'],
  ['ART', 'Africa/Cairo'],
  ['CST', 'America/Chicago'],
  ['EST', 'America/Panama'],
  ['Etc/GMT+2', 'UTC-2'],
  ['Etc/GMT-10', 'UTC+10'],
])('says that the zone %s means %s', (zone, meaning) =>
  expect(warningsOf('@daily', zone)).toEqual([expect.stringContaining(meaning)]),
)

test.each(['UTC', 'utc', 'GMT', 'CET', 'Europe/London', 'Japan', 'Etc/GMT+0', '+02:00'])('the zone %s is clear', zone =>
  expect(warningsOf('@daily', zone)).toEqual([]),
)

test.each([
  ['0 3 * * * *', '1h apart; write "0 3 * * *" if the first is minutes, or else "0 3 * * * * *"'],
  ['*/5 * * * ? *', '5s apart; write "*/5 * * * ?"'],
  ['0 0 3 * * * 2020', 'never comes again'],
  ['0 0 3 1 1 * 2027', 'never comes again'],
  ['0 3 31 * *', 'skips February, April, June, September, November, for lack of a day 31'],
  ['0 3 30 JAN,FEB *', 'skips February, for'],
  ['0 0 3 29 2 ?', 'skips February except in leap years'],
])('warns of the schedule %s', (schedule, words) =>
  expect(warningsOf(schedule)).toEqual([expect.stringContaining(words)]),
)

test.each([
  '0 3 * * *',
  '0 3 * * * * *',
  '0 0 3 * * MON',
  '0 0 3 1 1 * 2028',
  '0 3 L * *',
  '0 3 1,31 * *',
  '0 3 31 12 *',
])('the schedule %s is clear', schedule => expect(warningsOf(schedule)).toEqual([]))

test('checks a maintenance window in the same way', () => {
  expect(windowWarnings(parseWindow('0 0 2 * * * 2026/3h/BST'), NOW)).toEqual([
    expect.stringMatching(/^the window's schedule .* never comes again/),
    expect.stringMatching(/^the window's timezone BST is read as Asia\/Dhaka/),
  ])
})

test('refuses the windows of a plan only if none opens again', () => {
  const past = '0 0 2 * * * 2026/3h'
  expect(() => parseWindows([past], millis(NOW))).toThrow('all of its times are past')
  expect(parseWindows([past, '0 2 * * */3h'], millis(NOW))).toHaveLength(2)
})
