import { execFileSync } from 'node:child_process'
import * as fs from 'node:fs'
import { tmpdir } from 'node:os'
import { dirname, join } from 'node:path'
import { onTestFinished } from 'vitest'
import type { ImageSource } from '../../../rollout/images/slot/source.ts'
import { buildImage, openStore, unseal } from '../../../rollout/index.ts'
import { memoryMetadata, noise, scratch } from './support.ts'

export const { signal } = new AbortController()
export const DAY_MS = 86_400_000

/** Contents by path. `-> TARGET` makes a link, a name that ends in .sh is executable, and one in .key is private. */
export type Files = Record<string, string | Buffer>

/** Files that span several chunks. */
export const LIBRARY: Files = Object.fromEntries(
  Array.from({ length: 12 }, (_, at) => [`lib/${at % 3}/file-${at}`, noise(60_000, at + 1)]),
)

/** A store in a scratch directory. `source` reads from it, and `takeReadBytes` tells how much it read since last asked. */
export async function imageLab() {
  const disk = await scratch()
  const store = await openStore(join(disk.dir, 'store'), memoryMetadata())
  onTestFinished(async () => {
    await store.close()
    await unseal(disk.dir)
    await disk.close()
  })
  let [count, readBytes] = [0, 0]
  const source: ImageSource = {
    ...store,
    readMany(chunks, into) {
      for (const { length } of chunks) readBytes += length
      return store.readMany(chunks, into)
    },
  }
  function takeReadBytes() {
    const bytes = readBytes
    readBytes = 0
    return bytes
  }
  async function build(files: Files) {
    const path = join(disk.dir, `source-${count++}`)
    fs.mkdirSync(path)
    for (const [name, content] of Object.entries(files)) {
      const file = join(path, name)
      fs.mkdirSync(dirname(file), { recursive: true, mode: 0o755 })
      const mode = name.endsWith('.key') ? 0o600 : name.endsWith('.sh') ? 0o755 : 0o644
      if (typeof content === 'string' && content.startsWith('-> ')) fs.symlinkSync(content.slice(3), file)
      else fs.writeFileSync(file, content, { mode })
    }
    const request = { path, name: 'shop', version: 'v1', kind: 'tree', labels: {}, provenance: {} } as const
    return (await buildImage(store, request, { signal })).digest
  }
  return { dir: disk.dir, store, source, takeReadBytes, build }
}

/** Changes a byte of a sealed file in place, and restores its mode and its exact mtime. */
export function editSecretly(file: string): void {
  const { mode } = fs.statSync(file)
  const times = join(fs.mkdtempSync(join(tmpdir(), 'fleetd-times-')), 'times')
  execFileSync('touch', ['-r', file, times])
  fs.chmodSync(file, 0o644)
  const content = fs.readFileSync(file)
  content[0]! ^= 1
  fs.writeFileSync(file, content)
  fs.chmodSync(file, mode)
  execFileSync('touch', ['-r', times, file])
  fs.rmSync(dirname(times), { recursive: true })
}
