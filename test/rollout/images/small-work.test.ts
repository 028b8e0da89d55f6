import { mkdirSync, symlinkSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { afterEach, beforeEach, expect, test, vi } from 'vitest'
import * as driftJob from '../../../rollout/images/slot/drift.job.ts'
import * as sealJob from '../../../rollout/images/slot/seal.job.ts'
import { FEW_ENTRIES, hasFewEntries } from '../../../rollout/images/slot/small-work.ts'
import * as unpackJob from '../../../rollout/images/slot/unpack.job.ts'
import { buildImage, driftOf, isEditedSince, openStore, seal, unpackImage, unseal } from '../../../rollout/index.ts'
import { memoryMetadata, type Scratch, scratch } from './support.ts'

const jobs = { unpack: vi.spyOn(unpackJob, 'run'), seal: vi.spyOn(sealJob, 'run'), drift: vi.spyOn(driftJob, 'run') }

const { signal } = new AbortController()
let disk: Scratch
beforeEach(async () => {
  disk = await scratch()
  vi.clearAllMocks()
})
afterEach(async () => {
  await unseal(disk.dir)
  await disk.close()
})

function writeFiles(directory: string, count: number, bytes = 1): string {
  mkdirSync(directory, { recursive: true })
  for (let at = 0; at < count; at++) writeFileSync(join(directory, `file-${at}`), Buffer.alloc(bytes, at + 1))
  return directory
}

/** Unpacks, seals and drift-checks an image, and counts the worker thread jobs that each step requests. */
async function jobsFor(files: number, bytes: number): Promise<Record<string, number>> {
  const store = await openStore(join(disk.dir, 'store'), memoryMetadata())
  const path = writeFiles(join(disk.dir, 'source'), files, bytes)
  const request = { path, name: 'shop', version: 'v1', kind: 'tree', labels: {}, provenance: {} } as const
  const { digest } = await buildImage(store, request, { signal })
  const slot = writeFiles(join(disk.dir, 'slot'), 0)
  await unpackImage(store, digest, slot, { signal })
  await seal(slot, signal)
  expect(await isEditedSince(slot, Date.now())).toBe(false)
  expect((await driftOf(store, digest, slot, { signal, ignore: [], throttle: async () => undefined })).total).toBe(0)
  await store.close()
  return Object.fromEntries(Object.entries(jobs).map(([name, job]) => [name, job.mock.calls.length]))
}

test('uses no worker threads to unpack a small image, make it read-only or check it for drift', async () => {
  expect(await jobsFor(20, 100_000)).toEqual({ unpack: 0, seal: 0, drift: 0 })
})

test('uses worker threads to unpack a large image and to check it for drift', async () => {
  expect(await jobsFor(1, 5_000_000)).toEqual({ unpack: 1, seal: 0, drift: 1 })
})

test('uses worker threads to make an image with many files read-only and to check it for drift', async () => {
  expect(await jobsFor(FEW_ENTRIES, 1)).toEqual({ unpack: 0, seal: 2, drift: 1 })
})

test('the check for a small directory tree counts entries in subdirectories but does not follow symlinks', () => {
  const many = writeFiles(join(disk.dir, 'many/below'), FEW_ENTRIES)
  symlinkSync(many, join(writeFiles(join(disk.dir, 'few'), 1), 'link'))
  expect(['many', 'few', 'missing'].map(name => hasFewEntries(join(disk.dir, name)))).toEqual([false, true, false])
})
