import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { expect, onTestFinished, test, vi } from 'vitest'
import { openArchive } from '../../../../cli/images/build/container/archive.ts'
import { createBlobStore } from '../../../../cli/images/build/container/blobs.ts'
import { addJson, type BlobDescriptor, collectImage, MEDIA_TYPE } from '../../../../cli/images/build/container/image.ts'
import { PlainLayers } from '../../../../cli/images/build/container/layers.ts'
import { openSource } from '../../../../cli/images/build/index.ts'
import { encodeHeader } from '../../../../protocol/tree/tar-header.ts'
import { hashOf, openAsTree, sh, signal, workspace } from './support.ts'

// These tests check that an oversized source is rejected as soon as its size is known. The rest of each source is
// deliberately invalid, so code that read any further would fail with a different error.

const GIB = 2 ** 30
const TOO_LARGE = { code: 'too-large', message: expect.stringContaining('170 GiB') }

const header = (name: string, size: number): Buffer =>
  encodeHeader({ type: 'file', name, linkname: '', mode: 0o644, size, mtimeSeconds: 0 })

function fileOf(content: Buffer): string {
  const path = join(workspace(), 'source')
  writeFileSync(path, content)
  return path
}

test.each([
  ['file', 'truncate -s 171G source', 'file'],
  ['executable', 'truncate -s 171G source; chmod +x source', 'tree'],
  ['directory', 'mkdir source; truncate -s 90G source/a source/b; mkfifo source/c', 'tree'],
] as const)('a source (%s) over the limit is refused without being read', async (_what, script, kind) => {
  await expect(openSource(join(workspace(script), 'source'), { kind }, signal)).rejects.toMatchObject(TOO_LARGE)
})

test('rejects a tar as soon as a header shows an oversized entry or an overlong path', async () => {
  await expect(openAsTree(fileOf(header('big', 171 * GIB)))).rejects.toMatchObject(TOO_LARGE)
  await expect(openAsTree(fileOf(header('a/'.repeat(500_000), GIB)))).rejects.toThrow('path is longer than 4000 bytes')
  await expect(openAsTree(fileOf(header('a'.repeat(256), GIB)))).rejects.toThrow('name is longer than 255 bytes')
})

/** Builds a zip whose central directory lists `count` entries of `size` bytes each, but which contains no file data. */
function zipOf(count: number, size: number, claimed = count): Buffer {
  const entry = Buffer.alloc(47, 'a').fill(0, 0, 46)
  entry.writeUInt32LE(0x0201_4b50)
  entry.writeUInt16LE(8, 10)
  entry.writeUInt32LE(size, 24)
  entry.writeUInt16LE(1, 28)
  const listing = Buffer.concat([Buffer.from('PK\x03\x04'), ...Array.from({ length: count }, () => entry)])
  const end = Buffer.alloc(56 + 20 + 22)
  end.writeUInt32LE(0x0606_4b50)
  end.writeBigUInt64LE(BigInt(claimed), 32)
  end.writeBigUInt64LE(4n, 48)
  end.writeUInt32LE(0x0706_4b50, 56)
  end.writeBigUInt64LE(BigInt(listing.byteLength), 64)
  end.fill(0xff, 84, 96).writeUInt32LE(0x0605_4b50, 76)
  return Buffer.concat([listing, end])
}

test('rejects a zip before unpacking if its central directory declares too many bytes or entries', async () => {
  await expect(openAsTree(fileOf(zipOf(100, 2 * GIB)))).rejects.toMatchObject(TOO_LARGE)
  await expect(openAsTree(fileOf(zipOf(1, 0, 1_000_001)))).rejects.toThrow('1000000 entries')
})

test('unpacks runs of zeros into a sparse temporary file', async () => {
  const dir = workspace(
    'mkdir app tmp; echo a > app/a; truncate -s 8M app/a app/z; echo b >> app/a; tar -czf app.tgz -C app .',
  )
  vi.stubEnv('TMPDIR', join(dir, 'tmp'))
  onTestFinished(() => void vi.unstubAllEnvs())
  const archive = await openAsTree(join(dir, 'app.tgz'))
  const blocks = sh(dir, `stat -L -c %b "$(find /proc/${process.pid}/fd -lname '${dir}/tmp/*')"`)
  expect(Number(blocks) * 512).toBeLessThan(2 ** 20)
  expect(await hashOf(archive)).toBe(await hashOf(await openAsTree(join(dir, 'app'))))
})

test('rejects a container archive as soon as a header shows an oversized entry', async () => {
  const store = await createBlobStore(signal)
  onTestFinished(store.close)
  await expect(openArchive(fileOf(header('layer.tar', 171 * GIB)), '/', store)).rejects.toMatchObject(TOO_LARGE)
})

test.each([
  ['layers', 2, 90 * GIB, '170 GiB'],
  ['configuration', GIB, 1, 'configuration'],
])(
  'rejects a container image that declares oversized %s, before the download',
  async (_what, configBytes, layerBytes, text) => {
    const store = await createBlobStore(signal)
    onTestFinished(store.close)
    const small = await addJson(store, { os: 'linux', architecture: 'amd64' })
    const root = await addJson(store, {
      schemaVersion: 2,
      config: { mediaType: MEDIA_TYPE.config, digest: `sha256:${small.digest}`, size: configBytes },
      layers: ['a', 'b'].map(hex => ({
        mediaType: MEDIA_TYPE.layer,
        digest: `sha256:${hex.repeat(64)}`,
        size: layerBytes,
      })),
    })
    async function fetch({ digest, size }: BlobDescriptor) {
      if (size >= GIB) throw new Error('the download began')
      return store.get(digest)!
    }
    const collected = collectImage(
      { root, fetch, has: () => true },
      store,
      new PlainLayers(store, { signal }),
      undefined,
    )
    await expect(collected).rejects.toMatchObject({ code: 'too-large', message: expect.stringContaining(text) })
  },
)
