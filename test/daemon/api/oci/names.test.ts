import * as fc from 'fast-check'
import { expect, test } from 'vitest'
import { parseOciDigest } from '../../../../daemon/api/oci/digests.ts'
import { isReference, type OciResource, parseResourcePath } from '../../../../daemon/api/oci/names.ts'

// Repository names may contain the API's own path keywords.
const part = fc.oneof(
  fc.constantFrom('blobs', 'uploads', 'manifests', 'tags', 'list', 'referrers', 'v2', 'docker.io', 'a__b', 'a---b'),
  fc.stringMatching(/^[a-z0-9]{1,10}([._-][a-z0-9]{1,5})?$/),
)
const repository = fc.array(part, { minLength: 1, maxLength: 6 }).map(parts => parts.join('/'))
const tag = fc.stringMatching(/^[A-Za-z0-9_][A-Za-z0-9._-]{0,30}$/)
const digest = fc.stringMatching(/^sha256:[0-9a-f]{64}$/)
const place: fc.Arbitrary<OciResource> = fc.oneof(
  fc.record({ type: fc.constant('manifest' as const), repository, reference: fc.oneof(tag, digest) }),
  fc.record({ type: fc.constant('blob' as const), repository, digest }),
  fc.record({ type: fc.constant('uploads' as const), repository }),
  fc.record({ type: fc.constant('upload' as const), repository, id: fc.uuid() }),
  fc.record({ type: fc.constant('tags' as const), repository }),
  fc.record({ type: fc.constant('referrers' as const), repository, digest }),
)

function pathOf(to: OciResource): string {
  switch (to.type) {
    case 'base':
      return '/v2/'
    case 'catalog':
      return '/v2/_catalog'
    case 'manifest':
      return `/v2/${to.repository}/manifests/${to.reference}`
    case 'blob':
      return `/v2/${to.repository}/blobs/${to.digest}`
    case 'uploads':
      return `/v2/${to.repository}/blobs/uploads/`
    case 'upload':
      return `/v2/${to.repository}/blobs/uploads/${to.id}`
    case 'tags':
      return `/v2/${to.repository}/tags/list`
    case 'referrers':
      return `/v2/${to.repository}/referrers/${to.digest}`
    default:
      return to satisfies never
  }
}

test('parses resource paths even when the repository name contains API keywords', async () => {
  await fc.assert(
    fc.property(place, to => {
      expect(parseResourcePath(pathOf(to))).toEqual(to)
    }),
  )
})

test('prefixes the repository with the upstream registry for mirror requests', async () => {
  await fc.assert(
    fc.property(place, fc.constantFrom('docker.io', 'ghcr.io', 'registry.local:5000'), (to, ns) => {
      fc.pre(to.type !== 'base' && to.repository.length < 100)
      expect(parseResourcePath(pathOf(to), ns)).toEqual({
        ...to,
        repository: `${ns.replace(':', '_')}/${to.repository}`,
      })
    }),
  )
})

test('decodes a percent-encoded digest in a path', () => {
  expect(parseResourcePath(`/v2/team/shop/blobs/sha256%3A${'a'.repeat(64)}`)).toEqual({
    type: 'blob',
    repository: 'team/shop',
    digest: `sha256:${'a'.repeat(64)}`,
  })
})

test('parsing an arbitrary path never yields an invalid repository name', async () => {
  await fc.assert(
    fc.property(fc.oneof(fc.string(), fc.webPath()), text => {
      try {
        const found = parseResourcePath(`/v2/${text}`)
        if ('repository' in found) expect(found.repository).toMatch(/^[a-z0-9][a-z0-9._/-]*$/)
      } catch (error) {
        expect(error).toMatchObject({ name: 'OciError' })
      }
    }),
  )
})

test('accepts valid digests and references and rejects malformed ones', () => {
  expect(parseOciDigest(`sha256:${'0'.repeat(64)}`)).toBe(`sha256:${'0'.repeat(64)}`)
  expect(parseOciDigest(`sha512:${'0'.repeat(128)}`)).toBe(`sha512:${'0'.repeat(128)}`)
  expect(parseOciDigest(`blake3:${'0'.repeat(64)}`)).toBeUndefined()
  for (const bad of [
    '',
    'sha256',
    'sha256:',
    `sha256:${'A'.repeat(64)}`,
    `sha256:${'0'.repeat(63)}`,
    `sha512:${'0'.repeat(64)}`,
    `:${'0'.repeat(64)}`,
  ])
    expect(() => parseOciDigest(bad)).toThrow(expect.objectContaining({ code: 'DIGEST_INVALID' }))
  for (const good of ['v1', '_', 'A.b-c', 'x'.repeat(128), `sha256:${'0'.repeat(64)}`])
    expect(isReference(good)).toBe(true)
  for (const bad of ['', '.v1', '-v1', 'x'.repeat(129), 'a/b', 'sha256:0', 'a b']) expect(isReference(bad)).toBe(false)
})
