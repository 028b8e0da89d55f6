import { crc32 } from 'node:zlib'
import { expect, test } from 'vitest'
import { CHUNK, seededRandom, sha256 } from '../../../../protocol/index.ts'
import { checksumBefore, encodeTable, HEAD, TRAILER } from '../../../../rollout/images/packs/format.ts'
import { createChunkLocations } from '../../../../rollout/images/packs/locations.ts'
import { openPacks, type Packs } from '../../../../rollout/images/packs/packs.ts'
import { type VerifiedChunk, verifyChunk } from '../../../../rollout/index.ts'
import { noise } from '../support.ts'
import { type LossyDisk, lossyDisk } from './lossy-disk.ts'
import { CHUNKS, digestOf, given, openOn } from './support.ts'

const all = (packs: Packs, chunks: readonly VerifiedChunk[] = CHUNKS) =>
  Promise.all(chunks.map(chunk => packs.put([chunk])))
const bytesOn = (disk: LossyDisk): number =>
  [...disk.files().values()].reduce((sum, { byteLength }) => sum + byteLength, 0)

test('reclaims the space of removed chunks during concurrent reads and writes', async () => {
  const { disk, packs, places } = await openOn(lossyDisk())
  await all(packs)
  const full = bytesOn(disk)
  const going = CHUNKS.filter((_, at) => at % 3 !== 0).map(({ digest }) => digest)
  const reading = CHUNKS.filter((_, at) => at % 3 === 0).map(async ({ digest, bytes }) => {
    for (let round = 0; round < 20; round++) expect(await packs.read(digest)).toEqual(bytes)
  })
  const again = packs.put([CHUNKS[1]!]).then(() => packs.read(digestOf(1)))
  await Promise.all([packs.remove(going, Promise.resolve()), ...reading])
  await again
  await packs.reclaim()
  expect(packs.waste()).toBeLessThan(full / 32)
  expect(bytesOn(disk)).toBeLessThan(places.bytes() + full / 8)
  expect(bytesOn(disk)).toBeLessThan(full / 2)
})

test('reports the same disk usage before and after reopening', async () => {
  const used = ({ packs, places }: Awaited<ReturnType<typeof openOn>>): number =>
    places.bytes() + places.all.size * HEAD + packs.waste()
  for (const every of [1, 2, 3, 9]) {
    const opened = await openOn(lossyDisk())
    await all(opened.packs)
    const going = CHUNKS.filter((_, at) => at % every === 0).map(({ digest }) => digest)
    await opened.packs.remove(going, Promise.resolve())
    await all(opened.packs, CHUNKS.slice(0, 4))
    await opened.packs.close()
    expect(used(opened)).toBe(used(await openOn(opened.disk)))
  }
})

test('keeps a valid chunk that arrived with a wrong checksum, and corrects the checksum on compaction', async () => {
  const { disk, packs } = await openOn(lossyDisk())
  const [moved, other, rotten] = CHUNKS.slice(0, 3).map(({ digest, bytes }) => verifyChunk(digest, bytes, 7)!) as [
    VerifiedChunk,
    VerifiedChunk,
    VerifiedChunk,
  ]
  const toSend = async ({ digest, bytes }: VerifiedChunk) =>
    (await packs.readMany([{ digest, length: bytes.byteLength }], Buffer.alloc(HEAD + bytes.byteLength)))[0]
  await packs.put([moved, other])
  expect(await packs.read(moved.digest)).toEqual(moved.bytes)
  expect(await toSend(moved)).toBeUndefined()

  await packs.remove([other.digest], Promise.resolve())
  await packs.reclaim()
  expect(checksumBefore((await toSend(moved))!)).toBe(crc32(moved.bytes))

  await packs.put([rotten])
  for (const file of disk.files().values()) {
    const at = Buffer.from(file.buffer, file.byteOffset, file.byteLength).indexOf(rotten.bytes)
    if (at !== -1) file[at]! ^= 1
  }
  expect(await packs.read(rotten.digest)).toBe('damaged')
})

test('keeps removed chunks on disk while the promise passed to remove() is pending', async () => {
  const { disk, packs } = await openOn(lossyDisk())
  await all(packs)
  let gone!: () => void
  const after = new Promise<void>(resolve => {
    gone = resolve
  })
  const removing = packs.remove(
    CHUNKS.map(({ digest }) => digest),
    after,
  )
  expect(packs.has(digestOf(0))).toBe(false)
  await packs.reclaim()
  const before = await openOn(disk.crash('process', seededRandom(1)))
  for (const { digest, bytes } of CHUNKS) expect(await before.packs.read(digest)).toEqual(bytes)
  gone()
  await Promise.race([removing, Promise.resolve()])
})

test('frees the disk space of removed chunks after the promise passed to remove() resolves', async () => {
  const { disk, packs } = await openOn(lossyDisk())
  await all(packs)
  const full = bytesOn(disk)
  await packs.remove(
    CHUNKS.map(({ digest }) => digest),
    new Promise(resolve => setImmediate(resolve)),
  )
  await packs.reclaim()
  expect(bytesOn(disk)).toBeLessThan(full / 8)
})

test('a pack file scan skips records with corrupt headers, and chunk data that looks like a record', async () => {
  const forged = noise(300, 77)
  const { disk, packs } = await openOn(lossyDisk())
  await packs.put([CHUNKS[0]!])
  const pack = [...disk.files().values()][0]!
  // A chunk that looks like a record: a valid header with a different payload.
  const inside = Buffer.concat([pack.subarray(0, HEAD), forged])
  const carrier = verifyChunk(sha256(inside), inside)!
  await packs.put([carrier])
  await packs.put([CHUNKS[2]!])
  for (const bytes of disk.files().values()) {
    bytes[10]! ^= 1
    bytes[bytes.indexOf(inside) - 20]! ^= 1
  }
  const { packs: again } = await openOn(disk.crash('process', seededRandom(1)))
  expect(again.has(digestOf(0))).toBe(false)
  expect(again.has(carrier.digest)).toBe(false)
  expect(await again.read(digestOf(2))).toEqual(CHUNKS[2]!.bytes)
})

test('writes an index table for a damaged pack so that it is scanned only once', async () => {
  const { disk, packs } = await openOn(lossyDisk())
  await packs.put(CHUNKS.slice(0, 3))
  for (const bytes of disk.files().values()) bytes[bytes.indexOf(CHUNKS[1]!.bytes)]! ^= 1
  const walked = await openOn(disk.crash('process', seededRandom(1)))
  const last = await openOn(walked.disk.crash('host', seededRandom(2)))
  expect([...last.disk.files().values()].map(bytes => bytes.subarray(-8).toString())).toEqual(['FLCTABLE'])
  expect(await Promise.all([0, 1, 2].map(at => given(last.packs, at)))).toEqual(['right', undefined, 'right'])
})

test('a full pack file ends with its index, even if the file was previously padded with zeros', async () => {
  const { disk, packs } = await openOn(lossyDisk())
  await packs.put(CHUNKS.slice(7), true)
  const [name, before] = [...disk.files()][0]!
  expect(before.subarray(-8)).toEqual(Buffer.alloc(8))
  await packs.put([CHUNKS[0]!], true)
  expect(disk.files().get(name)!.subarray(-8).toString()).toBe('FLCTABLE')
})

test('recovers a chunk at the next startup after a transient read error', async () => {
  const { disk, packs } = await openOn(lossyDisk())
  await packs.put(CHUNKS.slice(0, 3))
  const after = disk.crash('process', seededRandom(1))
  const second = HEAD + CHUNKS[0]!.bytes.byteLength + HEAD
  const unreadable = Object.assign(new Error('EIO'), { code: 'EIO' })
  const once = await openOn({
    ...after,
    async open(name) {
      const file = await after.open(name)
      return { ...file, read: (into, at) => (at === second ? Promise.reject(unreadable) : file.read(into, at)) }
    },
  })
  expect([0, 1, 2].map(at => once.packs.has(digestOf(at)))).toEqual([true, false, true])
  expect(await given((await openOn(after.crash('process', seededRandom(2)))).packs, 1)).toBe('right')
})

test('scans a pack whose index table is corrupt', async () => {
  const { disk, packs } = await openOn(lossyDisk())
  await all(packs)
  const extra = noise(100, 99)
  await packs.put([verifyChunk(sha256(extra), extra)!])
  const sealed = [...disk.files().values()].filter(bytes => bytes.includes('FLCTABLE'))
  expect(sealed.length).toBeGreaterThan(0)
  for (const bytes of sealed) bytes[bytes.byteLength - 30]! ^= 1
  const { packs: again } = await openOn(disk.crash('process', seededRandom(1)))
  for (const { digest, bytes } of CHUNKS) expect(await again.read(digest)).toEqual(bytes)
})

test('permanently drops corrupt chunks found by a read or by compaction', async () => {
  const { disk, packs, damaged } = await openOn(lossyDisk())
  await all(packs, CHUNKS.slice(0, 6))
  for (const bytes of disk.files().values())
    for (const at of [1, 3]) {
      const start = bytes.indexOf(CHUNKS[at]!.bytes)
      if (start !== -1) bytes[start + 5]! ^= 1
    }
  expect(await packs.read(digestOf(1))).toBe('damaged')
  packs.drop(digestOf(1))
  await packs.reclaim()
  expect(damaged).toEqual([digestOf(3)])
  expect([1, 3].some(at => packs.has(digestOf(at)))).toBe(false)
  await packs.close()
  const again = await openOn(disk.crash('host', seededRandom(3)))
  expect([...again.places.all.keys()].sort()).toEqual([0, 2, 4, 5].map(digestOf).sort())
})

test("does not mistake chunk content for the pack's index table", async () => {
  const { disk, packs } = await openOn(lossyDisk())
  await all(packs, CHUNKS.slice(0, 4))
  // Craft a chunk whose content looks like an index table with every entry at offset 0. Any client with push access
  // could upload such a chunk.
  const table = encodeTable(CHUNKS.slice(0, 4).map(({ digest }) => ({ digest, offset: 0, length: 10 })))
  const crafted = verifyChunk(sha256(table), table)!
  await packs.put([crafted])
  await packs.close()
  const { packs: again } = await openOn(disk.crash('process', seededRandom(1)))
  for (const { digest, bytes } of [...CHUNKS.slice(0, 4), crafted]) expect(await again.read(digest)).toEqual(bytes)
})

test("keeps a pack file's chunks if a torn write makes its end look like an empty index table", async () => {
  const { disk, packs } = await openOn(lossyDisk())
  await packs.put(CHUNKS.slice(0, 3), true)
  const [pack] = [...disk.files().values()] as [Buffer]
  // Simulate a torn write: the data block reached the disk, but the new file size did not.
  pack.set(encodeTable([]), pack.byteLength - TRAILER)
  const { packs: again } = await openOn(disk.crash('process', seededRandom(1)))
  expect(await Promise.all([0, 1, 2].map(at => given(again, at)))).toEqual(['right', 'right', 'right'])
})

test('compacts packs on a nearly full disk', async () => {
  const SIZE = CHUNK.max
  const large = Array.from({ length: 48 }, (_, at) => {
    const bytes = noise(SIZE, 1_000 + at)
    return verifyChunk(sha256(bytes), bytes)!
  })
  const disk = lossyDisk()
  const packs = await openPacks({ disk, places: createChunkLocations(), packSize: 24 * SIZE })
  await all(packs, large)
  const capacity = bytesOn(disk) + 10 * SIZE
  disk.onCall = call =>
    call === 'write' && bytesOn(disk) + 4 * SIZE > capacity
      ? Object.assign(new Error('ENOSPC'), { code: 'ENOSPC' })
      : undefined
  const [going, staying] = [large.filter((_, at) => at % 3 === 0), large.filter((_, at) => at % 3 !== 0)]
  await packs.remove(
    going.map(({ digest }) => digest),
    Promise.resolve(),
  )
  expect(packs.waste()).toBeLessThan(capacity / 16)
  for (const { digest, bytes } of staying) expect(Buffer.compare((await packs.read(digest)) as Buffer, bytes)).toBe(0)
})

test('opens despite an unreadable sector, and keeps the other chunks', async () => {
  const { disk, packs } = await openOn(lossyDisk())
  await all(packs, CHUNKS.slice(0, 8))
  await packs.close()
  const [name, bytes] = [...disk.files()][0]!
  const after = disk.crash('process', seededRandom(1))
  // The unreadable offset is near the end of the first pack, where its index table is stored.
  const bad = bytes.byteLength - 20
  const again = await openOn({
    ...after,
    async open(opened) {
      const file = await after.open(opened)
      if (opened !== name) return file
      return {
        ...file,
        async read(into, position) {
          if (position <= bad && bad < position + into.byteLength)
            throw Object.assign(new Error('EIO'), { code: 'EIO' })
          return file.read(into, position)
        },
      }
    },
  })
  const found = await Promise.all(CHUNKS.slice(0, 8).map((_, at) => given(again.packs, at)))
  expect(found.filter(each => each === 'right').length).toBeGreaterThanOrEqual(6)
})

test('after a crash, a corrupt chunk in an unfinished pack file does not affect the chunks after it', async () => {
  const { disk, packs } = await openOn(lossyDisk())
  await all(packs, CHUNKS.slice(0, 4))
  for (const bytes of disk.files().values()) bytes[bytes.indexOf(CHUNKS[1]!.bytes)]! ^= 1
  const again = await openOn(disk.crash('process', seededRandom(1)))
  expect(await Promise.all([0, 1, 2, 3].map(at => given(again.packs, at)))).toEqual([
    'right',
    undefined,
    'right',
    'right',
  ])
})

test('rejects the writes that are in progress when an fsync fails', async () => {
  const { disk, packs } = await openOn(lossyDisk())
  await packs.put([CHUNKS[0]!])
  let syncs = 0
  disk.onCall = call => (call === 'sync' && syncs++ === 0 ? new Error('EIO') : undefined)
  // Each put is a separate batch.
  const results = await Promise.allSettled(CHUNKS.slice(4, 7).map(chunk => packs.put([chunk])))
  expect(results.map(({ status }) => status)).toEqual(['rejected', 'rejected', 'fulfilled'])
  expect(await given(packs, 6)).toBe('right')
})
