import { expect, test } from 'vitest'
import { type ChunkRef, sha256 } from '../../../protocol/index.ts'
import { createDeltaBases } from '../../../rollout/index.ts'

/** Builds an image with one chunk per letter. Different letters give chunks of different lengths. */
const image = (letters: string, length = 60_000): ChunkRef[] =>
  [...letters].map(letter => ({ digest: sha256(Buffer.from(letter)), length: length + letter.charCodeAt(0) }))
const namesOf = (refs: readonly ChunkRef[]): string =>
  refs
    .map(({ digest }) => [...'abcdefghijklmnopqrstuvwxyz'].find(letter => sha256(Buffer.from(letter)) === digest))
    .join('')

test('diffs a changed chunk against the chunks at the same position in the old image', () => {
  const like = createDeltaBases(image('abXde'), [image('abcde')])
  expect(namesOf(like(2))).toBe('c')
  const two = createDeltaBases([...image('ab'), ...image('X', 100_000), ...image('efg')], [image('abcdefg')])
  expect(namesOf(two(2))).toBe('cd')
})

test('finds old chunks to diff against at both ends of a long run of changed chunks', () => {
  const like = createDeltaBases(image('abVWXYZhi'), [image('abcdefghi')])
  expect(namesOf(like(2))).toContain('c')
  expect(namesOf(like(6))).toContain('g')
})

test('finds old chunks to diff against when the first and last chunks of an image change', () => {
  const like = createDeltaBases(image('XbcY'), [image('abcd')])
  expect([namesOf(like(0)), namesOf(like(3))]).toEqual(['a', 'd'])
})

test('finds no delta base for an unchanged chunk, an inserted chunk or an unrelated image', () => {
  expect(createDeltaBases(image('abc'), [image('abc')])(1)).toEqual([])
  expect(createDeltaBases(image('abXc'), [image('abc')])(2)).toEqual([])
  const other = createDeltaBases(image('XYZ'), [image('abc')])
  expect([0, 1, 2, 3, -1].flatMap(at => [...other(at)])).toEqual([])
})

test('prefers the base image with the most shared chunks', () => {
  expect(namesOf(createDeltaBases(image('abXd'), [image('azyd'), image('abcd')])(2))).toBe('c')
})
