import { expect, test } from 'vitest'
import { generateKeyPair, sealFor, unseal } from '../../../protocol/index.ts'

test('sealed bytes open only with the key that they are for, and only unchanged', () => {
  const [key, other, plain] = [generateKeyPair(), generateKeyPair(), new Uint8Array(32).fill(7)]
  const sealed = sealFor(key.publicKey, plain)
  expect(unseal(key, sealed)).toEqual(plain)
  expect(unseal(other, sealed)).toBeUndefined()
  for (const at of [0, 40, sealed.length - 1]) expect(unseal(key, sealed.with(at, sealed[at] ^ 1))).toBeUndefined()
  expect(unseal(key, sealed.subarray(0, 10))).toBeUndefined()
})
