import { expect, test } from 'vitest'
import { scheduleProblem, timesBetween } from '../../../protocol/index.ts'

const times = (schedule: string, timezone: string, from: string, to: string): string[] =>
  [...timesBetween({ schedule, timezone }, Date.parse(from), Date.parse(to))].map(at => new Date(at).toISOString())

test('fires once for a time that daylight saving skips or repeats', () => {
  expect(times('30 2 * * *', 'Europe/Berlin', '2027-03-27T12:00Z', '2027-03-28T12:00Z')).toHaveLength(1)
  expect(times('30 2 * * *', 'Europe/Berlin', '2027-10-30T12:00Z', '2027-10-31T12:00Z')).toHaveLength(1)
})

test('a schedule for 02:00 and 02:30 fires twice if DST repeats that hour, and once if DST skips it', () => {
  const night = (from: string, to: string) => times('0,30 2 * * *', 'Europe/Berlin', from, to)
  expect(night('2027-10-30T12:00Z', '2027-10-31T12:00Z')).toEqual([
    '2027-10-31T00:00:00.000Z',
    '2027-10-31T00:30:00.000Z',
  ])
  expect(night('2027-10-31T01:10Z', '2027-11-01T01:00Z')).toEqual(['2027-11-01T01:00:00.000Z'])
  expect(night('2027-03-27T12:00Z', '2027-03-28T12:00Z')).toEqual(['2027-03-28T01:00:00.000Z'])
})

test('a daily schedule does not fire twice if its next run is computed in the hour that DST repeats', () => {
  const [once] = times('30 2 * * *', 'Europe/Berlin', '2027-10-30T12:00Z', '2027-10-31T12:00Z')
  for (const from of ['00:10', '00:40', '01:10', '01:40']) {
    const found = times('30 2 * * *', 'Europe/Berlin', `2027-10-31T${from}Z`, '2027-10-31T12:00Z')
    expect(found.filter(at => at !== once)).toEqual([])
  }
})

test('a ten-minute schedule keeps firing if its next run is computed in the hour that DST repeats', () => {
  expect(times('*/10 * * * *', 'Europe/Berlin', '2027-10-31T01:15Z', '2027-10-31T02:15Z').slice(-2)).toEqual([
    '2027-10-31T02:00:00.000Z',
    '2027-10-31T02:10:00.000Z',
  ])
})

test.each(['0 3 * * *', '@daily', '*/15 9-17 * * MON-FRI', '0  0 1 jan *', '*/5 * * * * *'])(
  'accepts the schedule %s',
  schedule => expect(scheduleProblem(schedule)).toBeUndefined(),
)

test.each(['', 'daily', '@reboot', '03:00', '61 * * * *', '0 0 30 2 *', '* * * * * *', '* * *'])(
  'rejects the schedule "%s"',
  schedule => expect(scheduleProblem(schedule)).toBeDefined(),
)
