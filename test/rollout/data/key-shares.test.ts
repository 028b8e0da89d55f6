import { expect, test } from 'vitest'
import { sha256 } from '../../../protocol/index.ts'
import { keyFromShares, shareOf } from '../../../rollout/index.ts'

const KEYS = [Buffer.alloc(32), Buffer.alloc(32, 255), Buffer.from(sha256(Buffer.from('key')), 'hex')]
const sharesOf = (key, ...nodes) => new Map(nodes.map(node => [node, shareOf(key, node)]))

test.each(KEYS)('any two shares give the key, and one does not', key => {
  for (const pair of ['ab', 'ac', 'cb']) expect(keyFromShares(sharesOf(key, ...pair), sha256(key))).toEqual(key)
  expect(keyFromShares(sharesOf(key, 'a'), sha256(key))).toBeUndefined()
  expect(Buffer.from(shareOf(key, 'a')).includes(key.subarray(0, 8))).toBe(false)
})

test('a false share gives no key, and does not spoil two true ones', () => {
  const [key, other] = [KEYS[2], KEYS[1]]
  expect(keyFromShares(new Map([...sharesOf(other, 'x'), ...sharesOf(key, 'a')]), sha256(key))).toBeUndefined()
  expect(keyFromShares(new Map([...sharesOf(other, 'x'), ...sharesOf(key, 'a', 'b')]), sha256(key))).toEqual(key)
})
