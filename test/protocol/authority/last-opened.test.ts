import { expect, test } from 'vitest'
import { openOrReuse } from '../../../protocol/authority/last-opened.ts'
import { AUDIT_HEAD, type FleetId, generateKeyPair, nodeIdOf, sha256, sign } from '../../../protocol/index.ts'
import { NOW } from '../fleet.ts'

test('reuses a cached signature check only for an identical statement in the same fleet', () => {
  const key = generateKeyPair()
  const [fleet, other] = ['a', 'b'].map(letter => letter.repeat(64) as FleetId)
  const body = { node: nodeIdOf(key.publicKey), epoch: 1, seq: 1, hash: sha256() }
  const { bytes } = sign(AUDIT_HEAD, fleet!, NOW, body, [key])
  expect(openOrReuse(AUDIT_HEAD, fleet!, Uint8Array.from(bytes))).toBe(openOrReuse(AUDIT_HEAD, fleet!, bytes))
  expect(() => openOrReuse(AUDIT_HEAD, other!, bytes)).toThrow('belongs to another fleet')
  bytes[bytes.length - 1]! ^= 1
  expect(() => openOrReuse(AUDIT_HEAD, fleet!, bytes)).toThrow('the statement has an invalid signature')
})
