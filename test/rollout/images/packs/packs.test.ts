import fc from 'fast-check'
import { expect, test } from 'vitest'
import { CHUNK, type Digest, type Random, seededRandom, sha256 } from '../../../../protocol/index.ts'
import { encodeTable, HEAD } from '../../../../rollout/images/packs/format.ts'
import { openPacks, type Packs } from '../../../../rollout/images/packs/packs.ts'
import { createPlaces, type Places } from '../../../../rollout/images/packs/places.ts'
import { type VerifiedChunk, verifyChunk } from '../../../../rollout/index.ts'
import { noise } from '../support.ts'
import { type LossyDisk, lossyDisk } from './lossy-disk.ts'

const PACK = 4_000
const CHUNKS: readonly VerifiedChunk[] = Array.from({ length: 12 }, (_, at) => {
  const bytes = noise(200 + at * 97, at + 1)
  return verifyChunk(sha256(bytes), bytes)!
})
const digestOf = (at: number): Digest => CHUNKS[at]!.digest

/** What reading a chunk gives. */
async function given(packs: Packs, at: number): Promise<'right' | 'wrong' | undefined> {
  const bytes = await packs.read(digestOf(at))
  if (bytes === undefined) return undefined
  return bytes !== 'damaged' && bytes.equals(CHUNKS[at]!.bytes) ? 'right' : 'wrong'
}

interface Opened {
  readonly disk: LossyDisk
  readonly packs: Packs
  readonly places: Places
  readonly damaged: Digest[]
}
async function openOn(disk: LossyDisk): Promise<Opened> {
  const places = createPlaces()
  const damaged: Digest[] = []
  const onDamaged = (chunk: Digest) => void damaged.push(chunk)
  return { disk, places, damaged, packs: await openPacks({ disk, places, onDamaged, packSize: PACK }) }
}

type Step =
  /** All runs at the same time; they may have chunks in common. */
  | { readonly type: 'put'; readonly runs: readonly (readonly number[])[] }
  | { readonly type: 'remove'; readonly chunks: readonly number[] }
  | { readonly type: 'reclaim' }
  | { readonly type: 'look' }
  /** The call that comes after so many others fails. */
  | { readonly type: 'fail'; readonly after: number; readonly code: 'ENOSPC' | 'EIO' }
  | { readonly type: 'crash'; readonly after: number; readonly of: 'process' | 'host' }

const some = fc.uniqueArray(fc.nat(CHUNKS.length - 1), { minLength: 1, maxLength: 5 })
const runs = fc.array(fc.array(fc.nat(CHUNKS.length - 1), { minLength: 1, maxLength: 3 }), {
  minLength: 1,
  maxLength: 4,
})
const steps: fc.Arbitrary<Step[]> = fc.array(
  fc.oneof(
    { weight: 5, arbitrary: fc.record({ type: fc.constant('put' as const), runs }) },
    { weight: 3, arbitrary: fc.record({ type: fc.constant('remove' as const), chunks: some }) },
    { weight: 1, arbitrary: fc.record({ type: fc.constant('reclaim' as const) }) },
    { weight: 1, arbitrary: fc.record({ type: fc.constant('look' as const) }) },
    {
      weight: 1,
      arbitrary: fc.record({
        type: fc.constant('fail' as const),
        after: fc.nat(4),
        code: fc.constantFrom('ENOSPC' as const, 'EIO' as const),
      }),
    },
    {
      weight: 2,
      arbitrary: fc.record({
        type: fc.constant('crash' as const),
        after: fc.nat(9),
        of: fc.constantFrom('process' as const, 'host' as const),
      }),
    },
  ),
  { minLength: 2, maxLength: 30 },
)

/** Does what a daemon might do, with crashes anywhere in it, and throws when something that was acknowledged is lost, or something wrong is given. */
async function live(script: readonly Step[], random: Random, first: LossyDisk): Promise<void> {
  /** `here`: acknowledged. `unknown`: it was being put or removed when the end came. */
  const model = new Map<number, 'here' | 'gone' | 'unknown'>()
  let opened = await openOn(first)

  const look = async (): Promise<void> => {
    for (const at of CHUNKS.keys()) {
      const expected = model.get(at) ?? 'gone'
      const found = await given(opened.packs, at)
      if (expected === 'here' && found === undefined) throw new Error(`chunk ${at}, which was acknowledged, is lost`)
      if (expected === 'gone' && found !== undefined) throw new Error(`chunk ${at} was never put, or removed`)
      if (found === 'wrong') throw new Error(`chunk ${at} is not what it was`)
    }
    const refs = CHUNKS.map(({ digest, bytes }) => ({ digest, length: bytes.byteLength }))
    const together = await opened.packs.readMany(refs, Buffer.alloc(4 * PACK))
    expect(together.map((bytes, at) => bytes?.equals(CHUNKS[at]!.bytes))).toEqual(
      refs.map(({ digest }) => opened.packs.has(digest) || undefined),
    )
    const lengths = [...opened.places.all.values()].map(({ length }) => length)
    expect(opened.places.bytes()).toBe(lengths.reduce((sum, length) => sum + length, 0))
    const onDisk = [...opened.disk.files().values()].reduce((sum, { byteLength }) => sum + byteLength, 0)
    const used = opened.places.bytes() + lengths.length * HEAD + opened.packs.waste()
    expect(opened.packs.waste()).toBeGreaterThanOrEqual(0)
    expect(onDisk, 'what is said to be used is about what the disk holds').toBeGreaterThanOrEqual(used)
  }
  const perform = async (step: Step): Promise<void> => {
    switch (step.type) {
      case 'put':
        await Promise.all(
          step.runs.map(async run => {
            for (const at of run) if (model.get(at) !== 'here') model.set(at, 'unknown')
            const isPut = await opened.packs.put(run.map(at => CHUNKS[at]!)).then(
              () => true,
              () => false,
            )
            if (isPut) for (const at of run) model.set(at, 'here')
          }),
        )
        // Not before all have ended: a chunk of a run that was refused may still be on its way in another.
        for (const at of step.runs.flat())
          if (model.get(at) === 'unknown' && opened.places.get(digestOf(at)) === undefined) model.set(at, 'gone')
        return
      case 'remove':
        for (const at of step.chunks) model.set(at, 'unknown')
        await opened.packs.remove(step.chunks.map(digestOf), Promise.resolve())
        for (const at of step.chunks) model.set(at, 'gone')
        return
      case 'reclaim':
        return opened.packs.reclaim()
      case 'look':
        return look()
      default:
    }
  }
  /** After a crash what was removed may be back: nobody was promised that it would not. */
  const reopen = async (of: 'process' | 'host'): Promise<void> => {
    opened = await openOn(opened.disk.crash(of, random))
    for (const at of CHUNKS.keys()) if (model.get(at) !== 'here') model.set(at, 'unknown')
    await look()
    for (const at of CHUNKS.keys()) model.set(at, opened.places.get(digestOf(at)) === undefined ? 'gone' : 'here')
  }

  let halted: Promise<void> = new Promise(() => undefined)
  let crash: Extract<Step, { type: 'crash' }> | undefined
  for (const step of script) {
    if (step.type === 'fail') {
      let left = step.after
      opened.disk.onCall = () => (left-- === 0 ? Object.assign(new Error(step.code), { code: step.code }) : undefined)
    } else if (step.type === 'crash') {
      let left = step.after
      crash = step
      halted = new Promise(resolve => {
        opened.disk.onCall = () => {
          if (left-- > 0) return undefined
          resolve()
          return 'halt'
        }
      })
    } else {
      const done = await Promise.race([perform(step).then(() => true), halted.then(() => false)])
      if (!done) {
        await reopen(crash!.of)
        halted = new Promise(() => undefined)
        crash = undefined
      }
    }
  }
  opened.disk.onCall = () => undefined
  await look()
  await reopen('host')
}

test('whatever fails and wherever the process or the host ends, what was acknowledged is there and right, and nothing else is said to be', async () => {
  await fc.assert(
    fc.asyncProperty(steps, fc.integer(), (script, seed) => live(script, seededRandom(seed), lossyDisk())),
    { numRuns: 600 },
  )
})

test('the same examination finds a store that does not sync', async () => {
  const found = await fc.check(
    fc.asyncProperty(steps, fc.integer(), (script, seed) =>
      live(script, seededRandom(seed), lossyDisk({ syncs: false })),
    ),
    { numRuns: 400, endOnFailure: true },
  )
  expect(found.failed).toBe(true)
  expect(String(found.errorInstance)).toMatch(/which was acknowledged, is lost|is not what it was/)
})

const all = (packs: Packs, chunks: readonly VerifiedChunk[] = CHUNKS) =>
  Promise.all(chunks.map(chunk => packs.put([chunk])))
const bytesOn = (disk: LossyDisk): number =>
  [...disk.files().values()].reduce((sum, { byteLength }) => sum + byteLength, 0)

test('what is removed frees the disk, also while chunks are read and put', async () => {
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

test('a chunk leaves the disk only once what is to go before it has gone', async () => {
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

test('a rotten head of the newest pack costs its own chunk and none behind it, and a record inside of a chunk is not taken for one', async () => {
  const forged = noise(300, 77)
  const { disk, packs } = await openOn(lossyDisk())
  await packs.put([CHUNKS[0]!])
  const pack = [...disk.files().values()][0]!
  // A chunk whose content is a record: the same head, and other bytes behind it.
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

test('a pack with a gap in it is given its table, and is not walked a second time', async () => {
  const { disk, packs } = await openOn(lossyDisk())
  await packs.put(CHUNKS.slice(0, 3))
  for (const bytes of disk.files().values()) bytes[bytes.indexOf(CHUNKS[1]!.bytes)]! ^= 1
  const walked = await openOn(disk.crash('process', seededRandom(1)))
  const last = await openOn(walked.disk.crash('host', seededRandom(2)))
  expect([...last.disk.files().values()].map(bytes => bytes.subarray(-8).toString())).toEqual(['FLCTABLE'])
  expect(await Promise.all([0, 1, 2].map(at => given(last.packs, at)))).toEqual(['right', undefined, 'right'])
})

test('a chunk that could not be read at one start is there at the next', async () => {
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

test('a table that does not match is not believed: the pack is walked', async () => {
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

test('what rots is dropped when it is read, or when its pack is written anew, and gone from the disk then', async () => {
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

test('the bytes of a chunk do not pass for the table of their pack', async () => {
  const { disk, packs } = await openOn(lossyDisk())
  await all(packs, CHUNKS.slice(0, 4))
  // Whoever may push content may push this: a table that has all the others begin where it does.
  const table = encodeTable(CHUNKS.slice(0, 4).map(({ digest }) => ({ digest, offset: 0, length: 10 })))
  const crafted = verifyChunk(sha256(table), table)!
  await packs.put([crafted])
  await packs.close()
  const { packs: again } = await openOn(disk.crash('process', seededRandom(1)))
  for (const { digest, bytes } of [...CHUNKS.slice(0, 4), crafted]) expect(await again.read(digest)).toEqual(bytes)
})

test('a disk that is nearly full has room enough for what is collected to leave it', async () => {
  const SIZE = CHUNK.max
  const large = Array.from({ length: 48 }, (_, at) => {
    const bytes = noise(SIZE, 1_000 + at)
    return verifyChunk(sha256(bytes), bytes)!
  })
  const disk = lossyDisk()
  const packs = await openPacks({ disk, places: createPlaces(), packSize: 24 * SIZE })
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

test('a sector that cannot be read costs what was in it, and not the start', async () => {
  const { disk, packs } = await openOn(lossyDisk())
  await all(packs, CHUNKS.slice(0, 8))
  await packs.close()
  const [name, bytes] = [...disk.files()][0]!
  const after = disk.crash('process', seededRandom(1))
  // The end of the first file, where its table is.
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

test('a chunk that rots among the last that were written costs none behind it', async () => {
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

test('what was written while a sync failed is refused with it', async () => {
  const { disk, packs } = await openOn(lossyDisk())
  await packs.put([CHUNKS[0]!])
  let syncs = 0
  disk.onCall = call => (call === 'sync' && syncs++ === 0 ? new Error('EIO') : undefined)
  // Each of them is a batch.
  const results = await Promise.allSettled(CHUNKS.slice(4, 7).map(chunk => packs.put([chunk])))
  expect(results.map(({ status }) => status)).toEqual(['rejected', 'rejected', 'fulfilled'])
  expect(await given(packs, 6)).toBe('right')
})
