import { expect, test } from 'vitest'
import { type ChunkRef, type Digest, encode, sha256 } from '../../../../protocol/index.ts'
import { WINDOW_BYTES } from '../../../../rollout/images/patches/layout.ts'
import * as zstd from '../../../../rollout/images/patches/zstd.ts'
import { applyImagePatch, decodeWindow, encodeWindow, makePatch, type PatchWindow } from '../../../../rollout/index.ts'
import { noise } from '../support.ts'
import { edited, text } from './support.ts'

const KIB = 1024
const signal = new AbortController().signal
type Held = Map<Digest, Uint8Array>

const readerOf = (held: Held) => ({ has: (at: Digest) => held.has(at), read: async (at: Digest) => held.get(at) })
function indexOf(content: Uint8Array, held: Held): ChunkRef[] {
  return Array.from({ length: Math.ceil(content.length / (64 * KIB)) }, (_, at) => {
    const bytes = content.subarray(at * 64 * KIB, (at + 1) * 64 * KIB)
    held.set(sha256(bytes), bytes)
    return { digest: sha256(bytes), length: bytes.length }
  })
}

async function patchOf(before: Uint8Array, after: Uint8Array, similarOnly = true) {
  const receiver: Held = new Map()
  const base = indexOf(before, receiver)
  const sender = new Map(receiver)
  const pair = { base, image: indexOf(after, sender) }
  const encoded: Uint8Array[] = []
  await makePatch(readerOf(sender), pair, { similarOnly, signal, emit: async w => encoded.push(encodeWindow(w)) > 0 })
  const windows = encoded.map(decodeWindow)
  const apply = async (some: readonly PatchWindow[] = windows): Promise<Buffer> => {
    const each = (async function* () {
      yield* some
    })()
    await applyImagePatch(readerOf(receiver), pair, each, {
      signal,
      async keep(chunks) {
        for (const { digest, bytes } of chunks) receiver.set(digest, bytes.slice())
      },
    })
    return Buffer.concat(pair.image.map(({ digest }) => receiver.get(digest) ?? new Uint8Array()))
  }
  return { windows, apply, receiver, pair, bytes: Buffer.concat(encoded).length }
}

test('produces a small patch for moved and edited content that spans two compression windows', async () => {
  const [first, second] = [noise(WINDOW_BYTES.targets, 1), noise(300 * KIB, 2)]
  const after = edited(Buffer.concat([second, first]))
  const patch = await patchOf(Buffer.concat([first, second]), after)
  expect(patch.windows).toHaveLength(2)
  expect(patch.bytes).toBeLessThan(after.length / 100)
  expect((await patch.apply()).equals(after)).toBe(true)
})

test('a patch includes repeated new content only once, even if the copies are far apart', async () => {
  const added = noise(256 * KIB, 3)
  const after = Buffer.concat([
    added,
    Buffer.alloc(WINDOW_BYTES.targets, 'abcdefg hijklmnop qrstuvwxyz 0123456'),
    edited(added),
  ])
  for (let at = added.length; at < after.length; at += 64 * KIB) after.writeUInt32BE(at, at)
  const patch = await patchOf(new Uint8Array(), after, false)
  expect(patch.bytes).toBeLessThan(1.1 * added.length)
  expect((await patch.apply()).equals(after)).toBe(true)
})

test('produces no patch for content unrelated to the base image, unless a full patch is requested', async () => {
  const [before, after] = [text(128 * KIB, 4), text(128 * KIB, 5)]
  expect((await patchOf(before, after)).windows).toEqual([])
  const whole = await patchOf(before, after, false)
  expect(whole.bytes).toBeLessThan(0.6 * after.length)
  expect((await whole.apply()).equals(after)).toBe(true)
})

test.each([1, 255, 256, 65_791, 65_792])(
  'round-trips %i bytes, a boundary size for the zstd frame header, through a patch',
  async size => {
    const after = noise(size, 6)
    expect((await (await patchOf(new Uint8Array(), after, false)).apply()).equals(after)).toBe(true)
  },
)

test('patches correctly when the base image starts with the magic number of a zstd dictionary', async () => {
  const before = Buffer.concat([Buffer.from('37a430ec', 'hex'), noise(32 * KIB, 7)])
  const after = Buffer.concat([before, Buffer.from('more')])
  expect((await (await patchOf(before, after)).apply()).equals(after)).toBe(true)
})

test('rejects an invalid block of a patch and stores none of its chunks', async () => {
  const before = noise(128 * KIB, 8)
  const { windows, apply, receiver } = await patchOf(before, edited(before))
  const good = windows[0]!
  const frameOf = (size: number) => zstd.compress(new Uint8Array(size), new Uint8Array(1), 1)
  const cases: [Partial<PatchWindow>, RegExp][] = [
    [{ frame: frameOf(before.length) }, /does not match its digest/],
    [{ frame: frameOf(before.length + 1) }, /cannot be decompressed/],
    [{ frame: good.frame.subarray(0, -3) }, /cannot be decompressed/],
    [{ frame: new Uint8Array() }, /cannot be decompressed/],
    [{ targets: [2, 3] }, /in neither the new image nor the base/],
    [{ sources: [4] }, /in neither the new image nor the base/],
    [{ sources: Array(65).fill(2) }, /too large/],
    [{ sources: [0] }, /not on this host/],
  ]
  for (const [change, message] of cases) await expect(apply([{ ...good, ...change }])).rejects.toThrow(message)
  expect(receiver.size).toBe(2)
})

test.each([[[0, 2 ** 40]], [[0]], [[-1, 1]], [[0, 1.5]], ['runs']])(
  'rejects a patch with the invalid chunk list %j',
  runs => {
    expect(() => decodeWindow(encode([runs, [], new Uint8Array(9)]))).toThrow(/invalid image patch/)
  },
)
