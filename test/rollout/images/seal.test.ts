import { chmod, mkdir, mkdtemp, readFile, rm, stat, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { expect, onTestFinished, test, vi } from 'vitest'
import { FEW_ENTRIES } from '../../../rollout/images/slot/small-work.ts'
import { erase, seal, unseal } from '../../../rollout/index.ts'

test('clears an inherited setgid bit so that it is not reported as drift', async () => {
  const root = await mkdtemp(join(tmpdir(), 'fleetd-'))
  try {
    await mkdir(join(root, 'sub'))
    await writeFile(join(root, 'sub/file'), 'x')
    await chmod(join(root, 'sub'), 0o2755)
    await seal(root, new AbortController().signal)
    expect((await stat(join(root, 'sub'))).mode & 0o7777).toBe(0o555)
  } finally {
    await unseal(root)
    await rm(root, { recursive: true })
  }
})

test('deletes a read-only tree that contains a non-UTF-8 file name', async () => {
  const root = await mkdtemp(join(tmpdir(), 'fleetd-'))
  await writeFile(Buffer.from(`${root}/caf\u00e9`, 'latin1'), 'x')
  await seal(root, new AbortController().signal)
  await erase(root)
  await expect(stat(root)).rejects.toMatchObject({ code: 'ENOENT' })
})

test.each([
  ['syncs the file system during its walk and after it', 0, 2],
  ['does not rely on a second sync of the file system after the first has failed', 1, 1],
])('making a large directory tree read-only %s', async (_, exitCode, calls) => {
  const directory = await mkdtemp(join(tmpdir(), 'fleetd-'))
  onTestFinished(async () => {
    vi.unstubAllEnvs()
    await erase(directory)
  })
  const root = join(directory, 'slot')
  await mkdir(root)
  for (let at = 0; at < FEW_ENTRIES; at++) await writeFile(join(root, `${at}`), 'x')
  await writeFile(join(directory, 'sync'), `#!/bin/sh\necho "$*" >>"$0.log"\nexit ${exitCode}\n`, { mode: 0o755 })
  vi.stubEnv('PATH', directory)
  await seal(root, new AbortController().signal)
  expect(await readFile(join(directory, 'sync.log'), 'utf8')).toBe(`-f ${root}\n`.repeat(calls))
})
