import { RE2JS } from 're2js'
import { afterEach, expect, test, vi } from 'vitest'
import { matcherOf } from '../../../protocol/patterns/index.ts'

afterEach(() => vi.restoreAllMocks())

test.each([
  ['many counts', ['.{1000}'.repeat(36)]],
  ['a long group with a count', [`(${'a'.repeat(200)}){1000}`]],
  ['the same behind an empty quotation', [`(${'a'.repeat(200)})\\Q\\E{1000,}`]],
  ['counts that look like characters', ['\\\\x{1000}'.repeat(28)]],
  ['counts in counts', [`((${'a'.repeat(200)}){30}){0,30}`]],
  ['ranges over all of Unicode with case ignored', [`(?i)[${'B-\u{1e900}'.repeat(60)}]`]],
  ['the same in escapes', [`(?si:${'[B-\\x{1e900}]'.repeat(19)})`]],
  ['a Unicode class a thousand times', ['^\\pL{990}$']],
  ['many that are small', Array.from({ length: 8 }, (_, at) => `${at}[${'\\pL'.repeat(30)}]`)],
])('what would hold the loop while it is compiled is refused before: %s', async (_, patterns) => {
  const compile = vi.spyOn(RE2JS, 'compile')
  await expect(matcherOf(patterns, 256)).rejects.toMatchObject({
    code: 'bad-input',
    message: expect.stringContaining('too large together'),
  })
  expect(compile).not.toHaveBeenCalled()
})

test.each([
  ['[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}', '123e4567-e89b-12d3-a456-426614174000'],
  ['(\\d{1,3}\\.){3}\\d{1,3}', '192.0.2.1'],
  ['(?i)[а-я]+-\\pL{2,8}', 'Киев-Nord'],
  ['[\\pL\\x{2019}]+', 'l’ouest'],
  ['(?i)web-東京|web-大阪|web-札幌|web-福岡', 'WEB-大阪'],
  ['.{0,200}', 'anything'],
])('what people write is taken: %s', async (pattern, value) => {
  const compile = vi.spyOn(RE2JS, 'compile')
  expect((await matcherOf([pattern], 256))(pattern, value)).toBe(true)
  expect(compile).toHaveBeenCalledOnce()
})
