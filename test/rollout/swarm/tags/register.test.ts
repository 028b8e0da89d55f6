import * as fc from 'fast-check'
import { expect, test } from 'vitest'
import { type Digest, millis, type NodeId, type Push, type Statement, sha256 } from '../../../../protocol/index.ts'
import { createTagRegister, type TagRegister } from '../../../../rollout/index.ts'

const NO_LIMITS = { pushes: 1_000, ofNode: 1_000 }

/** A stub of a verified push. The register does not check signatures. */
function push(serial: number, of: Pick<Push, 'repository' | 'reference' | 'node' | 'at'>, deleted = false) {
  const manifest = sha256(Buffer.from(`manifest ${serial}`))
  const pushed = deleted ? null : { manifest, image: sha256(Buffer.from(`image ${serial}`)), subject: null }
  const body: Push = { ...of, certificate: new Uint8Array(), pushed }
  return { id: sha256(Buffer.from(`push ${serial}`)), body, bytes: new Uint8Array() } as unknown as Statement<Push>
}

const node = fc.constantFrom('a', 'b', 'c').map(name => name as NodeId)
const pushes = fc
  .array(
    fc.record({
      repository: fc.constantFrom('shop', 'team/shop'),
      reference: fc.constantFrom('v1', 'v2', 'latest'),
      node,
      at: fc.nat({ max: 20 }).map(millis),
      deleted: fc.boolean(),
    }),
    { maxLength: 40 },
  )
  .map(all => all.map(({ deleted, ...of }, serial) => push(serial, of, deleted)))

const idsOf = (register: TagRegister): Digest[] =>
  register
    .all()
    .map(({ id }) => id)
    .sort()
function filled(all: readonly Statement<Push>[], limits = NO_LIMITS): TagRegister {
  const register = createTagRegister(limits)
  for (const each of all) register.take(each)
  return register
}

test('records the same image tags even if pushes arrive out of order or more than once', async () => {
  await fc.assert(
    fc.property(
      pushes.chain(all =>
        fc.tuple(fc.constant(all), fc.shuffledSubarray(all, { minLength: all.length }), fc.subarray(all)),
      ),
      ([all, shuffled, again]) => {
        expect(idsOf(filled([...shuffled, ...again]))).toEqual(idsOf(filled(all)))
      },
    ),
  )
})

test('keeps the latest push of each image reference, and finds it by reference, ID, repository or image', async () => {
  await fc.assert(
    fc.property(pushes, all => {
      const register = filled(all)
      const references = new Map<string, Statement<Push>>()
      for (const each of all) {
        const key = `${each.body.repository}:${each.body.reference}`
        const before = references.get(key)
        const later =
          before === undefined ||
          each.body.at > before.body.at ||
          (each.body.at === before.body.at && each.id > before.id)
        if (later) references.set(key, each)
      }
      expect(idsOf(register)).toEqual([...references.values()].map(({ id }) => id).sort())
      for (const each of references.values()) {
        const { repository, reference, pushed } = each.body
        expect(register.newest(repository, reference)).toBe(each)
        expect(register.get(each.id)).toBe(each)
        expect(register.of(repository)).toContain(each)
        if (pushed !== null) expect(register.naming(pushed.image)).toEqual([each])
      }
    }),
  )
})

test('adding a tag push reports whether it was stored and which pushes were dropped to make room', async () => {
  await fc.assert(
    fc.property(pushes, fc.integer({ min: 1, max: 5 }), fc.integer({ min: 1, max: 5 }), (all, most, ofNode) => {
      const register = createTagRegister({ pushes: most, ofNode })
      const kept = new Set<Digest>()
      for (const each of all) {
        const wasNews = register.isNews(each)
        const { news, dropped } = register.take(each)
        if (news) {
          expect(wasNews).toBe(true)
          kept.add(each.id)
        }
        for (const { id } of dropped) expect(kept.delete(id)).toBe(true)
        expect(idsOf(register)).toEqual([...kept].sort())
      }
    }),
  )
})

test('limits the number of image pushes that it records, per node and in total', async () => {
  await fc.assert(
    fc.property(pushes, all => {
      const register = filled(all, { pushes: 4, ofNode: 2 })
      expect(register.all().length).toBeLessThanOrEqual(4)
      for (const name of ['a', 'b', 'c'])
        expect(register.all().filter(({ body }) => body.node === name).length).toBeLessThanOrEqual(2)
    }),
  )
})

test('a full tag register drops records of deleted digests before older records of existing tags', () => {
  const record = (serial: number, reference: string, deleted = false) =>
    push(serial, { repository: 'shop', reference, node: 'a' as NodeId, at: millis(serial) }, deleted)
  const base = record(1, 'v1')
  const deletions = [2, 3, 4, 5].map(serial => record(serial, `sha256:${serial}`, true))
  const register = filled([base, ...deletions, record(6, 'latest')], { pushes: 9, ofNode: 3 })
  expect(register.all().map(({ body }) => body.reference)).toEqual(['v1', 'sha256:5', 'latest'])
  expect(register.take(deletions[0]!).news).toBe(false)
})
