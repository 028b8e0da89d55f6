import { expect, test, vi } from 'vitest'
import * as z from 'zod'
import { check, fields } from '../../protocol/index.ts'
import { recordOf } from '../../protocol/statements/fields.ts'

test('rejects a map with too many entries before validating any of them', () => {
  let looked = 0
  const value = z.custom<number>(each => {
    looked += 1
    return typeof each === 'number'
  })
  const schema = recordOf(z.string(), value, 3)
  expect(schema.parse({ a: 1, b: 2, c: 3 })).toEqual({ a: 1, b: 2, c: 3 })
  expect(looked).toBe(3)
  expect(schema.safeParse({ a: 1, b: 2, c: 3, d: 4 }).error?.issues).toMatchObject([
    { message: 'expected at most 3 entries' },
  ])
  expect(looked).toBe(3)
  for (const none of [null, undefined, 'text', 7]) expect(schema.safeParse(none).success).toBe(false)
})

test.each([
  ['digest', 'abc'],
  ['publicKey', 'abc'],
  ['nodeId', 'abc'],
  ['time', -1],
  ['time', 1.5],
  ['time', 2 ** 53],
] as const)("skips an object's cross-field check when its %s field is invalid (%s)", (name, value) => {
  const refinement = vi.fn(() => true)
  expect(check(z.object({ value: fields[name] }).refine(refinement), { value }).success).toBe(false)
  expect(refinement).not.toHaveBeenCalled()
})

test('a counter field accepts only non-negative safe integers', () => {
  const values = [0, Number.MAX_SAFE_INTEGER, 2 ** 53, -1, 0.5]
  expect(values.map(value => check(fields.counter, value).success)).toEqual([true, true, false, false, false])
})
