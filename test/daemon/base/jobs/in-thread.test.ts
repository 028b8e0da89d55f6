import { mkdtemp, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { pathToFileURL } from 'node:url'
import { threadId } from 'node:worker_threads'
import { afterAll, beforeAll, expect, test } from 'vitest'
import { bundleJob } from '../../../../build.mjs'
import { inThread } from '../../../../daemon/base/jobs/in-thread.ts'
import { FleetError } from '../../../../protocol/index.ts'

const never = new AbortController().signal
const echo = { ask: (question: unknown) => `${question}!` }
let directory: string
let run: ReturnType<typeof inThread>

beforeAll(async () => {
  directory = await mkdtemp(join(tmpdir(), 'fleetd-job-'))
  await bundleJob('test/daemon/base/jobs/sample.job.ts', join(directory, 'job.mjs'))
  run = inThread(pathToFileURL(join(directory, 'job.mjs')))
})
afterAll(() => rm(directory, { recursive: true }))

test('a job runs in another thread and can call the daemon', async () => {
  const result = (await run('hello', echo, never)) as { answer: string; threadId: number }
  expect(result.answer).toBe('hello!')
  expect(result.threadId).not.toBe(threadId)
})

test('errors keep their class, code and detail across the thread boundary in both directions', async () => {
  const refused = await run('refuse', echo, never).catch(error => error)
  expect(refused).toBeInstanceOf(FleetError)
  expect(refused).toMatchObject({ code: 'refused', message: 'no', detail: { generation: 8 } })
  await expect(run('read', echo, never)).rejects.toMatchObject({ code: 'ENOENT', path: '/nonexistent/file' })
  const ask = () => Promise.reject(new FleetError('no-space', 'full'))
  await expect(run('hello', { ask }, never)).rejects.toMatchObject({ name: 'FleetError', code: 'no-space' })
})

test('aborting terminates a job that never yields', async () => {
  const abort = new AbortController()
  const ask = () => void setImmediate(() => abort.abort())
  await expect(run('spin', { ask }, abort.signal)).rejects.toMatchObject({ name: 'AbortError' })
})

test('rejects when the worker thread exits or cannot start', async () => {
  await expect(run('exit', echo, never)).rejects.toThrow('ended without a result')
  await expect(inThread(pathToFileURL(join(directory, 'absent.mjs')))('', {}, never)).rejects.toThrow('absent.mjs')
})
