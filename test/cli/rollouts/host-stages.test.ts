import { expect, test } from 'vitest'
import { describeFailure } from '../../../cli/rollouts/host-stages.ts'

const shown = (output: string): string[] => describeFailure({ name: 'n1', reason: 'exit 1', output }).slice(1)

test('the output of a program that fails the same way at every start is shown once', () => {
  expect(shown('no database\nno database\nno database')).toEqual(['  | no database', '  (repeated)'])
  expect(shown('no database\nstarting\nno database\nstarting\nno database')).toEqual([
    '  | starting',
    '  | no database',
    '  (repeated)',
  ])
})

test('output that does not only repeat is shown whole', () => {
  expect(shown('retrying\nretrying\ngiving up')).toEqual(['  | retrying', '  | retrying', '  | giving up'])
  expect(shown('---\nno database\n---')).toHaveLength(3)
  expect(shown('no database')).toEqual(['  | no database'])
})
