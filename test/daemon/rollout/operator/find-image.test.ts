import { expect, onTestFinished, test, vi } from 'vitest'
import { pause } from '../../../../daemon/base/time-limit.ts'
import { findImage } from '../../../../daemon/rollout/operator/lineage.ts'
import { image } from '../../../rollout/ledger/fixtures.ts'

test('finds an advertised image even if fetching its manifest takes six seconds', async () => {
  vi.useFakeTimers()
  onTestFinished(() => void vi.useRealTimers())
  let stored: object | undefined
  async function learn(_digest, signal) {
    await pause(6_000, signal)
    signal.throwIfAborted()
    stored = { manifest: {} }
    return stored
  }
  const images = { learn, get: () => stored, resolve: () => stored, isOffered: () => true }
  const found = findImage(images, image('v1'), new AbortController().signal)
  await vi.advanceTimersByTimeAsync(10_000)
  expect(await found).toEqual({ manifest: {} })
})
