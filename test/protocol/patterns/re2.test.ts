import { RE2JS } from 're2js'
import { afterEach, expect, test, vi } from 'vitest'
import { matcherOf } from '../../../protocol/patterns/index.ts'

afterEach(() => vi.restoreAllMocks())

test.each([
  ['many counted repetitions', ['.{1000}'.repeat(36)]],
  ['a long repeated group', [`(${'a'.repeat(200)}){1000}`]],
  ['a long group repeated after an empty quoted literal', [`(${'a'.repeat(200)})\\Q\\E{1000,}`]],
  ['repetitions that look like hex escapes', ['\\\\x{1000}'.repeat(28)]],
  ['nested repetitions', [`((${'a'.repeat(200)}){30}){0,30}`]],
  ['ranges over all of Unicode with case ignored', [`(?i)[${'B-\u{1e900}'.repeat(60)}]`]],
  ['case-insensitive Unicode ranges written as escapes', [`(?si:${'[B-\\x{1e900}]'.repeat(19)})`]],
  ['a Unicode class a thousand times', ['^\\pL{990}$']],
  ['many small patterns', Array.from({ length: 8 }, (_, at) => `${at}[${'\\pL'.repeat(30)}]`)],
])('rejects expensive patterns before compiling them: %s', async (_, patterns) => {
  const compile = vi.spyOn(RE2JS, 'compile')
  await expect(matcherOf(patterns, 256)).rejects.toMatchObject({
    code: 'bad-input',
    message: expect.stringContaining('combined patterns are too large'),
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
])('compiles and matches the typical pattern %s', async (pattern, value) => {
  const compile = vi.spyOn(RE2JS, 'compile')
  expect((await matcherOf([pattern], 256))(pattern, value)).toBe(true)
  expect(compile).toHaveBeenCalledOnce()
})
