import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { afterAll, beforeAll, expect, test } from 'vitest'
import type { ImageDiff } from '../../../protocol/api/index.ts'
import { edited, text } from '../../rollout/images/patches/support.ts'
import { noise } from '../../rollout/images/support.ts'
import { type Daemon, type Sandbox, sandbox } from '../../support/daemons.ts'
import { fetchImage, receivedOf } from './support.ts'

const KIB = 1024

let box: Sandbox
let sender: Daemon
let receiver: Daemon

beforeAll(async () => {
  box = await sandbox()
  ;[sender, receiver] = (await box.fleet(2)) as [Daemon, Daemon]
})
afterAll(() => box?.close())

async function build(on: Daemon, name: string, version: string, content: Uint8Array): Promise<string> {
  const file = join(box.dir, `${on.name}-${name}-${version}`)
  writeFileSync(file, content)
  return (await on.json<{ digest: string }>('image', 'build', file, '--name', name, '--version', version)).digest
}

const [SOURCE, PACKED] = [text(2048 * KIB, 1), noise(1024 * KIB, 2)]

test.concurrent.for([
  { name: 'patch', before: SOURCE, after: edited(SOURCE, 20_000) },
  {
    // Incompressible content gets no whole-image patch. The edit is sent as per-chunk deltas, and the appended text as
    // compressed chunks.
    name: 'chunks',
    before: PACKED,
    after: Buffer.concat([
      edited(PACKED.subarray(0, 200 * KIB), 50_000),
      PACKED.subarray(200 * KIB),
      text(200 * KIB, 3),
    ]),
  },
])('image diff predicts the bytes that a peer downloads ($name transfer)', async ({ name, before, after }) => {
  const [old, next] = await Promise.all([
    build(sender, name, '1', before),
    build(sender, name, '2', after),
    build(receiver, name, '1', before),
  ])
  const { lacking, transfer } = await sender.json<ImageDiff>('image', 'diff', old, next)
  expect(await fetchImage(receiver, next)).toMatchObject({ code: 0 })
  const received = await receivedOf(receiver, next)
  expect(lacking.bytes).toBeGreaterThan(2 * received)
  expect(transfer).toEqual({ bytes: received, fastLink: { minBytes: received, maxBytes: received } })
})
