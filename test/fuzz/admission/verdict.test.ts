import { expect, test } from 'vitest'
import { faultsOf, MB, type Outcome, type Reading } from './verdict.ts'

const calm: Reading = {
  stallMs: 30,
  scheduledGcMs: 0,
  liveBytes: 28 * MB,
  rssBytes: 80 * MB,
  peakBytes: 100 * MB,
  descriptors: 30,
}
const passing: Outcome = { path: 'port', inputs: 100, missed: 3, start: calm, end: calm, errors: [] }

test('a fuzzing run passes if it has no stalls, resource growth or errors', () => expect(faultsOf(passing)).toEqual([]))

test.each<[string, Partial<Outcome>]>([
  ['stall of 101 ms', { start: { ...calm, stallMs: 101 } }],
  ['stall of 102 ms', { end: { ...calm, stallMs: 102 } }],
  ['live memory grew by 3.0 MB', { end: { ...calm, liveBytes: 31 * MB } }],
  ['resident memory grew by 21.0 MB', { end: { ...calm, rssBytes: 101 * MB } }],
  ['memory peaked at 300.0 MB', { end: { ...calm, peakBytes: 300 * MB } }],
  ['5 descriptors stayed open', { end: { ...calm, descriptors: 35 } }],
  ['only 0 of 3 attempts reached the path', { inputs: 0 }],
  ['a member was locked out', { errors: ['a member was locked out'] }],
])('a fuzzing run is reported as failed with the reason "%s"', (fault, change) =>
  expect(faultsOf({ ...passing, ...change })).toEqual([fault]),
)
