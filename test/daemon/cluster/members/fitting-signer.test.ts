import { randomBytes } from 'node:crypto'
import { expect, test } from 'vitest'
import { fittingSigner } from '../../../../daemon/cluster/members/fitting-signer.ts'
import { generateKeyPair, LIMITS, millis, type NodeRecord, RECORD, sign } from '../../../../protocol/index.ts'

const key = generateKeyPair()
const addresses = Array.from({ length: 10 }, (_, at) => `/ip4/192.0.2.${at}/tcp/7946`)

/** Signs a node record that is padded so that only `room` bytes of the size limit remain for addresses. */
function signWith(room: number) {
  const trimmed: (readonly string[])[] = []
  const signer = fittingSigner(
    (kind, body) => sign(kind, '', millis(1), body, [key]),
    kept => trimmed.push(kept),
  )
  const recordOf = (padding: number) => ({ addresses, tags: { padding: 'x'.repeat(padding) } }) as unknown as NodeRecord
  const bare = sign(RECORD, '', millis(1), { ...recordOf(1_000), addresses: [] }, [key]).bytes.length
  return { signed: signer(RECORD, recordOf(1_000 + LIMITS.record - bare - room)).body.addresses, trimmed }
}

test('a node record within the size limit keeps all its addresses', () => {
  expect(signWith(1_000)).toEqual({ signed: addresses, trimmed: [] })
})

test('drops addresses from a member record that is too large', () => {
  expect(signWith(60)).toEqual({ signed: addresses.slice(0, 2), trimmed: [addresses.slice(0, 2)] })
})

test('rejects a record that is too large even with no addresses', () => {
  expect(() => signWith(-1)).toThrow('remove or shorten some tags')
})

test('drops the private network from a member record before its last address', () => {
  const signer = fittingSigner(
    (kind, body) => sign(kind, '', millis(1), body, [key]),
    () => undefined,
  )
  expect(signer(RECORD, { addresses, network: { key: randomBytes(LIMITS.record).toString('hex') } }).body).toEqual({
    addresses,
  })
})
