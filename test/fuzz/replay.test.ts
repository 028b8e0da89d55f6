import { describe, expect, test } from 'vitest'
import { loadCorpus } from './corpus.ts'
import { check, watchCompiling } from './oracles.ts'
import { TARGETS } from './targets/index.ts'

watchCompiling()

describe('fuzz corpus replay', () => {
  test.each(TARGETS)('the $name decoder accepts or cleanly rejects every seed and corpus input', async target => {
    await target.open?.()
    let taken = 0
    for (const input of [...target.seeds(), ...loadCorpus(target.name)])
      if ((await check(target, input)).refusal === undefined) taken += 1
    await target.close?.()
    // Some inputs must be valid, or the code past the first check is never exercised.
    expect(taken).toBeGreaterThan(0)
  })

  test('every fuzz target has a unique name', () => {
    expect(new Set(TARGETS.map(({ name }) => name)).size).toBe(TARGETS.length)
  })
})
