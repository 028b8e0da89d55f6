import { chmodSync, mkdirSync, rmSync, symlinkSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { afterEach, beforeEach, expect, it } from 'vitest'
import type { Digest } from '../../../protocol/index.ts'
import { buildImage, differenceOf, type ImageStore, openStore } from '../../../rollout/index.ts'
import { memoryMetadata, noise, type Scratch, scratch } from './support.ts'

const { signal } = new AbortController()
let disk: Scratch
let store: ImageStore
let source: string
beforeEach(async () => {
  disk = await scratch()
  store = await openStore(join(disk.dir, 'store'), memoryMetadata())
  source = join(disk.dir, 'source')
  mkdirSync(join(source, 'lib'), { recursive: true })
  writeFileSync(join(source, 'run.sh'), '#!/bin/sh\n', { mode: 0o755 })
  writeFileSync(join(source, 'lib/data'), noise(600_000, 1))
  writeFileSync(join(source, 'lib/old'), 'old')
  symlinkSync('run.sh', join(source, 'start'))
})
afterEach(() => disk.close())

const build = async (version: string, kind: 'tree' | 'file' = 'tree', path = source): Promise<Digest> =>
  (await buildImage(store, { path, name: 'shop', version, kind, labels: {}, provenance: {} }, { signal })).digest

it('lists added, removed and changed paths, and the download size', async () => {
  const v1 = await build('v1')
  writeFileSync(join(source, 'lib/new'), 'new')
  rmSync(join(source, 'lib/old'))
  chmodSync(join(source, 'run.sh'), 0o644)
  rmSync(join(source, 'start'))
  symlinkSync('lib', join(source, 'start'))
  const data = noise(600_000, 1)
  data[300_000]! ^= 1
  writeFileSync(join(source, 'lib/data'), data)
  const v2 = await build('v2')
  const { changes, total, lacking } = await differenceOf(store, v1, v2, signal)
  expect(changes.map(({ path, what }) => `${what} ${path}`)).toEqual([
    'content lib/data',
    'added lib/new',
    'removed lib/old',
    'mode run.sh',
    'link start',
  ])
  expect(total).toBe(5)
  // Only the chunks with the changed byte and the small files are needed.
  expect(lacking.bytes).toBeGreaterThan(0)
  expect(lacking.bytes).toBeLessThan(600_000)
})

it('reports no changes between images with the same content', async () => {
  const [v1, v2] = [await build('v1'), await build('v2')]
  expect(v1).not.toBe(v2)
  for (const other of [v1, v2])
    expect(await differenceOf(store, v1, other, signal)).toEqual({
      changes: [],
      total: 0,
      lacking: { chunks: 0, bytes: 0 },
    })
})

it('names the incomplete image in the error when a chunk is missing', async () => {
  const [v1, v2] = [await build('v1'), await build('disk', 'file', join(source, 'lib/data'))]
  await store.remove({
    images: [],
    chunks: store
      .image(v2)!
      .index.slice(-1)
      .map(({ digest }) => digest),
  })
  await expect(differenceOf(store, v1, v2, signal)).rejects.toThrow(
    /of shop:disk is not on this host; fetch the image first/,
  )
})

it('reports a mode change when a file or directory goes from 0755 to 0700', async () => {
  for (const path of ['lib', 'lib/old']) chmodSync(join(source, path), 0o755)
  const v1 = await build('v1')
  for (const path of ['lib', 'lib/old']) chmodSync(join(source, path), 0o700)
  const { changes } = await differenceOf(store, v1, await build('v2'), signal)
  expect(changes.map(({ path, what }) => `${what} ${path}`)).toEqual(['mode lib', 'mode lib/old'])
})
