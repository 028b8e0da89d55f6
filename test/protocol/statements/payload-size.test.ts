import { expect, test } from 'vitest'
import { fireSchema } from '../../../protocol/api/events.ts'
import { queryRequestSchema } from '../../../protocol/api/queries.ts'

test.each([
  ['event', fireSchema],
  ['query', queryRequestSchema],
])('the error for an oversized %s payload gives the limit in bytes', (_, schema) => {
  const parse = (bytes: number) => schema.safeParse({ name: 'a', payload: Buffer.alloc(bytes).toString('base64url') })
  expect(parse(65_536).success).toBe(true)
  expect(parse(65_537).error?.issues[0]?.message).toBe('may be at most 65536 bytes')
})
