import { afterEach, expect, test, vi } from 'vitest'
import { ability, lacks } from './needs.ts'

const NEEDS = ['sh', 'no-such-program', ability('luck', 'false')]

afterEach(() => {
  vi.unstubAllEnvs()
  vi.restoreAllMocks()
})

test('outside CI, skips a test if prerequisites are missing, and prints which ones', () => {
  vi.stubEnv('CI', undefined)
  const warn = vi.spyOn(console, 'warn').mockReturnValue()
  expect(lacks(...NEEDS)).toBe(true)
  expect(warn).toHaveBeenCalledWith('skipping a test that needs no-such-program, luck')
})

test('in CI, fails on a missing prerequisite', () => {
  vi.stubEnv('CI', 'true')
  expect(() => lacks(...NEEDS)).toThrow('without no-such-program, luck,')
  expect(lacks('sh', '/bin/sh', ability('luck', 'true'))).toBe(false)
})
