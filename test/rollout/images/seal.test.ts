import { chmod, mkdir, mkdtemp, rm, stat, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { expect, test } from 'vitest'
import { erase, seal, unseal } from '../../../rollout/index.ts'

test('a directory that has its group from the one above it is sealed like any other, or each comparison would find drift', async () => {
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

test('a sealed tree is erased although a program has left a name that is not UTF-8', async () => {
  const root = await mkdtemp(join(tmpdir(), 'fleetd-'))
  await writeFile(Buffer.from(`${root}/caf\u00e9`, 'latin1'), 'x')
  await seal(root, new AbortController().signal)
  await erase(root)
  await expect(stat(root)).rejects.toMatchObject({ code: 'ENOENT' })
})
