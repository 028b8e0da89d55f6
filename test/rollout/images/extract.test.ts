import { mkdtemp, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { pathToFileURL } from 'node:url'
import { expect, onTestFinished, test, vi } from 'vitest'
import { bundleJob } from '../../../build.mjs'
import { inThread } from '../../../daemon/base/jobs/in-thread.ts'

test('the worker thread reports write progress in steps of 1%', async () => {
  const directory = await mkdtemp(join(tmpdir(), 'fleetd-extract-'))
  onTestFinished(() => rm(directory, { recursive: true }))
  const bundle = join(directory, 'job.mjs')
  await bundleJob('rollout/images/slot/extract.job.ts', bundle)
  const size = 400
  const zeros = Array.from({ length: size }, (_, offset) => ({ offset, length: 1, at: null }))
  const copies = [{ entry: { offset: 0, size }, target: join(directory, 'partition') }]
  const calls = { load: () => zeros, onProgress: vi.fn() }
  const run = inThread(pathToFileURL(bundle))
  expect(await run({ type: 'write', image: { size }, copies }, calls, new AbortController().signal)).toBe(true)
  expect(calls.onProgress.mock.calls.flat()).toEqual(Array.from({ length: 100 }, (_, at) => (at + 1) / 100))
})
