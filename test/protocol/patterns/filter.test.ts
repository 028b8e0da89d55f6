import { expect, test } from 'vitest'
import { compileFilter, filterInTurns } from '../../../protocol/patterns/index.ts'

const matching = async (pattern: string, values: string[]): Promise<readonly string[]> =>
  (await compileFilter<string>([[pattern, value => value]]))(values)

test('matches an alternation of 300 names, although the pattern is too long for RE2', async () => {
  const names = Array.from({ length: 300 }, (_, at) => `web-${at}`)
  expect(await matching(names.join('|'), ['web-7', 'web-300', 'web-299'])).toEqual(['web-7', 'web-299'])
})

test('refuses a pattern that takes exponential time to compile', { timeout: 90_000 }, async () => {
  await expect(matching(`(?=a)${'(?:a?|b?)'.repeat(60)}c`, ['web'])).rejects.toMatchObject({
    code: 'bad-input',
    message: expect.stringContaining('takes too long'),
  })
})

function slowTest(): boolean {
  for (const end = performance.now() + 4; performance.now() < end;);
  return true
}

test('yields to the event loop between slow matches', async () => {
  let tested = 0
  const seen = new Promise<number>(resolve => setImmediate(() => resolve(tested)))
  await filterInTurns(Array.from({ length: 20 }), () => ++tested > 0 && slowTest())
  expect(await seen).toBeLessThan(tested)
})

test('stops matching when the request is aborted', async () => {
  const aborted = AbortSignal.abort(new Error('client left'))
  await expect(filterInTurns(Array.from({ length: 20 }), slowTest, aborted)).rejects.toThrow('client left')
})
