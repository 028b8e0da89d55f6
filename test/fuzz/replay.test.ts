import { describe, expect, test, vi } from 'vitest'
import { SWEEP } from '../sim/seeds.ts'
import { loadCorpus } from './corpus.ts'
import { check, watchCompiling } from './oracles.ts'
import { TARGETS } from './targets/index.ts'

// Registering the current value makes the shared process restore it after this file.
vi.stubGlobal('Function', Function)
watchCompiling()

describe('fuzz corpus replay', () => {
  test.runIf(SWEEP).each(TARGETS)(
    'the $name decoder accepts or cleanly rejects every seed and corpus input',
    async target => {
      await target.open?.()
      let taken = 0
      for (const input of [...target.seeds(), ...loadCorpus(target.name)])
        if ((await check(target, input)).refusal === undefined) taken += 1
      await target.close?.()
      // Some inputs must be valid, or the code past the first check is never exercised.
      expect(taken).toBeGreaterThan(0)
    },
  )

  test('every fuzz target has a unique name', () => {
    expect(new Set(TARGETS.map(({ name }) => name)).size).toBe(TARGETS.length)
  })
})
