import { expect, test } from 'vitest'
import {
  assertHostTags,
  decode,
  generateKeyPair,
  INVITE,
  LIMITS,
  type Millis,
  open,
  recordSchema,
  sign,
} from '../../../protocol/index.ts'

const key = generateKeyPair()
const NOW = 1 as Millis
const tagsOf = (count: number, value: string, prefix = 't') =>
  Object.fromEntries(Array.from({ length: count }, (_, at) => [`${prefix}${String(at).padStart(2, '0')}`, value]))
const invite = (tags: Record<string, string>) =>
  sign(INVITE, '', NOW, { key: key.publicKey, expires: NOW, tags }, [key])
const signedBody = (bytes: Uint8Array): unknown =>
  (decode((decode(bytes, LIMITS.record) as Uint8Array[])[0]!, LIMITS.record) as unknown[])[3]

test('uses the extendedTags field to round-trip tag keys that fleetd 0.1 rejects', () => {
  const tags = { role: 'web', 'aws:zone': 'a', 'k8s.io/role': 'node' }
  const { bytes, body } = invite(tags)
  expect(signedBody(bytes)).toEqual({
    ...body,
    tags: { role: 'web' },
    extendedTags: { 'aws:zone': 'a', 'k8s.io/role': 'node' },
  })
  expect(open(INVITE, '', bytes).body).toEqual(body)
  expect(signedBody(invite({ role: 'web' }).bytes)).not.toHaveProperty('extendedTags')
})

test('limits tags and extendedTags to 64 entries in total', () => {
  const { bytes } = invite({ ...tagsOf(40, ''), ...tagsOf(25, '', 'a:') })
  expect(() => open(INVITE, '', bytes)).toThrow('expected at most 64 tags')
})

test('the total tag size limit counts the bytes of keys and values', () => {
  const full = tagsOf(15, 'x'.repeat(509))
  expect(() => assertHostTags(full)).not.toThrow()
  expect(() => assertHostTags({ ...full, t00: `é${'x'.repeat(508)}` })).toThrow(
    "this host's tags: keys and values take 7681 bytes together, over the limit of 7680; remove or shorten some tags",
  )
  expect(recordSchema.shape.tags.safeParse({ ...full, a: '' }).success).toBe(false)
})

test.each([
  [{ 'a b': '' }, 'tag "a b": expected letters, digits or any of _ . - : / @ +'],
  [{ ['k'.repeat(65)]: '' }, 'expected a key of at most 64 characters'],
  [{ a: 'x'.repeat(513) }, 'tag "a": expected at most 512 characters'],
  [tagsOf(65, ''), "this host's tags: expected at most 64 tags"],
])('the error for invalid tags names the violated rule (%#)', (tags, message) => {
  expect(() => assertHostTags(tags)).toThrow(message)
})

test('rejects an invite with oversized tags and suggests setting them on the host', () => {
  expect(() => invite(tagsOf(4, 'x'.repeat(512)))).toThrow(/^the invite and its tags take \d+ bytes .* on the host/)
})
