import { randomBytes } from 'node:crypto'
import { deflateRawSync } from 'node:zlib'
import { expect, test } from 'vitest'
import { fittingSigner } from '../../../daemon/cluster/members/fitting-signer.ts'
import { decode, encode, HEALTH_REPORT, LIMITS, open, RECORD, sign } from '../../../protocol/index.ts'
import { NOW } from '../fleet.ts'
import { crowdedHost } from './crowded-host.ts'

const wireOf = (bytes: Uint8Array) =>
  (decode((decode(bytes, LIMITS.healthReport) as Uint8Array[])[0]!, LIMITS.healthReport) as object[])[3]!

test('a record and a health report carry 128 apps with their services', () => {
  const { id, key, record, report } = crowdedHost(LIMITS.layers)
  expect(open(RECORD, id, sign(RECORD, id, NOW, record, [key]).bytes).body).toEqual(record)
  expect(open(HEALTH_REPORT, id, sign(HEALTH_REPORT, id, NOW, report, [key]).bytes).body).toEqual(report)
})

test('a health report with 16 layers is sent as it is', () => {
  const { id, key, report } = crowdedHost(16)
  expect(wireOf(sign(HEALTH_REPORT, id, NOW, report, [key]).bytes)).toEqual(report)
})

test('a health report that is too large keeps its layers and services, and loses images and versions', () => {
  const { id, key, report } = crowdedHost(LIMITS.layers)
  const layers = report.layers.map(layer => ({ ...layer, version: randomBytes(100).toString('hex') }))
  const images = [...report.layers.slice(0, LIMITS.images).map(({ digest }) => digest!)]
  const signer = fittingSigner(
    (kind, body) => sign(kind, id, NOW, body, [key]),
    () => undefined,
  )
  const { body } = open(HEALTH_REPORT, id, signer(HEALTH_REPORT, { ...report, layers, images, whole: 64 }).bytes)
  expect(body.layers.map(({ digest }) => digest)).toEqual(layers.map(({ digest }) => digest))
  expect(body).toMatchObject({ services: report.services, whole: 16 })
  expect(body.layers.at(-1)!.version).toBeNull()
})

test.each([
  ['is not compressed', [new Uint8Array([1, 2, 3])]],
  ['is not bytes', [7]],
  ['unpacks to too much', [new Uint8Array(deflateRawSync(encode({ layers: ['x'.repeat(LIMITS.overflow)] })))]],
])('an overflow that %s is ignored', (_title, overflow) => {
  const { id, key, report } = crowdedHost(16)
  const signed = sign(HEALTH_REPORT, id, NOW, { ...report, overflow } as typeof report, [key])
  expect(open(HEALTH_REPORT, id, signed.bytes).body).toEqual(report)
})
