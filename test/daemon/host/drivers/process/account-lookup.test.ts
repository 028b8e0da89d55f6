import { appendFileSync, mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { afterEach, beforeEach, expect, test, vi } from 'vitest'
import { type AccountLookup, createAccountLookup } from '../../../../../daemon/host/drivers/process/account-lookup.ts'

let directory: string
let answer: string | undefined
let lookUp: AccountLookup

beforeEach(() => {
  vi.useFakeTimers({ toFake: ['performance'] })
  directory = mkdtempSync(join(tmpdir(), 'fleetd-'))
  answer = '1000'
  lookUp = createAccountLookup([join(directory, 'passwd')], async () => answer)
})
afterEach(() => {
  vi.useRealTimers()
  rmSync(directory, { recursive: true })
})

test('caches an account lookup for a minute', async () => {
  await lookUp('id', '-u', 'shop')
  answer = '1001'
  expect([await lookUp('id', '-u', 'shop'), await lookUp('id', '-g', 'shop')]).toEqual(['1000', '1001'])
  vi.advanceTimersByTime(60_000)
  expect(await lookUp('id', '-u', 'shop')).toBe('1001')
})

test('invalidates the cache when a local account file changes', async () => {
  await lookUp('id', '-u', 'shop')
  answer = undefined
  appendFileSync(join(directory, 'passwd'), 'changed\n')
  expect(await lookUp('id', '-u', 'shop')).toBeUndefined()
})

test('does not cache a failed account lookup', async () => {
  answer = undefined
  await lookUp('id', '-u', 'shop')
  answer = '1000'
  expect(await lookUp('id', '-u', 'shop')).toBe('1000')
})
