import { expect, test } from 'vitest'
import { describeFailure } from '../../../cli/rollouts/host-stages.ts'

const shown = (output: string): string[] => describeFailure({ name: 'n1', reason: 'exit 1', output }).slice(1)

test('collapses the repeated output of a crash-looping program', () => {
  expect(shown('no database\nno database\nno database')).toEqual(['  | no database', '  (repeated)'])
  expect(shown('no database\nstarting\nno database\nstarting\nno database')).toEqual([
    '  | starting',
    '  | no database',
    '  (repeated)',
  ])
})

test('shows output in full when only part of it repeats', () => {
  expect(shown('retrying\nretrying\ngiving up')).toEqual(['  | retrying', '  | retrying', '  | giving up'])
  expect(shown('---\nno database\n---')).toHaveLength(3)
  expect(shown('no database')).toEqual(['  | no database'])
})
