import * as fc from 'fast-check'
import { expect, test } from 'vitest'
import { type Random, seededRandom } from '../../../../protocol/index.ts'
import { HEAD } from '../../../../rollout/images/packs/format.ts'
import { caseCount } from '../../../sim/seeds.ts'
import { type LossyDisk, lossyDisk } from './lossy-disk.ts'
import { CHUNKS, digestOf, given, openOn, PACK } from './support.ts'

type Step =
  /** Stores all batches in `runs` concurrently. The same chunk may appear in several batches. */
  | { readonly type: 'put'; readonly runs: readonly (readonly number[])[]; readonly cold: boolean }
  | { readonly type: 'remove'; readonly chunks: readonly number[] }
  | { readonly type: 'reclaim' }
  | { readonly type: 'look' }
  /** Lets the next `after` disk calls succeed, and then fails one call with `code`. */
  | { readonly type: 'fail'; readonly after: number; readonly code: 'ENOSPC' | 'EIO' }
  | { readonly type: 'crash'; readonly after: number; readonly of: 'process' | 'host' }

const some = fc.uniqueArray(fc.nat(CHUNKS.length - 1), { minLength: 1, maxLength: 5 })
const runs = fc.array(fc.array(fc.nat(CHUNKS.length - 1), { minLength: 1, maxLength: 3 }), {
  minLength: 1,
  maxLength: 4,
})
const steps: fc.Arbitrary<Step[]> = fc.array(
  fc.oneof(
    { weight: 5, arbitrary: fc.record({ type: fc.constant('put' as const), runs, cold: fc.boolean() }) },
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

/** Runs a script of operations and crashes. Throws if an acknowledged chunk is lost or a read returns wrong data. */
async function live(script: readonly Step[], random: Random, first: LossyDisk): Promise<void> {
  /**
   * The expected state of each chunk. `here` means that its put was acknowledged, and `unknown` that a put or removal
   * was interrupted.
   */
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
            const isPut = await opened.packs
              .put(
                run.map(at => CHUNKS[at]!),
                step.cold,
              )
              .then(
                () => true,
                () => false,
              )
            if (isPut) for (const at of run) model.set(at, 'here')
          }),
        )
        // Update the model only after all batches settle, because a chunk of a failed batch may have been stored by
        // another batch.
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
  /** Simulates a crash and reopens the store. Removals are not durable, so a removed chunk may reappear. */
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

test('never loses an acknowledged chunk or returns wrong data after I/O errors and crashes', async () => {
  await fc.assert(
    fc.property(steps, fc.integer(), (script, seed) => live(script, seededRandom(seed), lossyDisk())),
    { numRuns: caseCount(600) },
  )
})

test('positive control: the crash simulation detects data loss when fsync does nothing', async () => {
  const checking = fc.assert(
    fc.property(steps, fc.integer(), (script, seed) => live(script, seededRandom(seed), lossyDisk({ syncs: false }))),
    { numRuns: caseCount(400), endOnFailure: true },
  )
  await expect(checking).rejects.toMatchObject({
    cause: { message: expect.stringMatching(/which was acknowledged, is lost|is not what it was/) },
  })
})
