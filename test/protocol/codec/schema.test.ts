import { expect, test } from 'vitest'
import * as z from 'zod'
import { check, issueText } from '../../../protocol/index.ts'

test('returns the transformed value for valid input', () => {
  expect(check(z.string().transform(Number), '7')).toEqual({ success: true, data: 7 })
})

test('reports only the first validation issue, in one short line', () => {
  const checked = check(z.object({ list: z.array(z.string()) }), { list: Array(1_000).fill(1) })
  if (checked.success) throw new Error('taken')
  expect(issueText(checked.issue)).toBe('Invalid input: expected string, received number at list[0]')
  const long = check(z.object({}).strict(), { ['x'.repeat(10_000)]: 1 })
  if (long.success) throw new Error('taken')
  expect(issueText(long.issue).length).toBeLessThanOrEqual(512)
})

test('rejects, without throwing, an array-like object whose length cannot be converted to a number', () => {
  for (const value of [{ length: { toString: 1 } }, { length: { valueOf: null, toString: null } }])
    for (const schema of [z.array(z.string()).max(3), z.string().max(3), z.object({ length: z.string() })])
      expect(check<unknown>(schema, value).success).toBe(false)
})
