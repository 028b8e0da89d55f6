import { afterEach, beforeEach, expect, test } from 'vitest'
import { createPushes, type Pushes } from '../../../../daemon/images/tags/index.ts'
import type { Network } from '../../../../daemon/network/index.ts'
import { type Digest, FleetError, millis, seededRandom, sha256, sign } from '../../../../protocol/index.ts'
import { fleet, node as newNode } from '../../../protocol/fleet.ts'
import { memoryMetadata } from '../../../rollout/images/support.ts'
import { createMemoryHub } from '../../../support/memory-network.ts'
import { admissionOf, quiet } from '../../network/support.ts'

const of = fleet()
const { key, certificate } = newNode(of)
const image = (name: string): Digest => sha256(Buffer.from(name))
let network: Network
let db: ReturnType<typeof memoryMetadata>
let pushes: Pushes
let now = Date.UTC(2030, 0, 1)

const opened = (put = db.put): Promise<Pushes> =>
  createPushes({
    network,
    trust: {
      authority: () => of.authority,
      demand: () => of.authority,
      sign: (kind, body) => sign(kind, of.id, millis(now), body, [key]),
      credentials: () => ({ fleet: of.id, certificate }),
    },
    db: { ...db, put },
    polled: peers => peers,
    now: () => millis(now),
    latest: () => millis(now),
    random: seededRandom(1),
    log: quiet,
    onChange: () => undefined,
  })
const tag = (name: string) =>
  pushes.publish({
    repository: 'shop',
    reference: 'prod',
    pushed: { manifest: image(`manifest of ${name}`), image: image(name), subject: null },
  })

beforeEach(() => {
  network = createMemoryHub().createNetwork({ key, admission: admissionOf(key, 'fleet') })
  db = memoryMetadata()
})
afterEach(() => pushes.stop())

test('a tag survives a restart even if the clock went back', async () => {
  pushes = await opened()
  await tag('v1')
  await pushes.stop()
  now -= 3_600_000
  pushes = await opened()
  expect(pushes.resolve('shop', 'prod')?.body.pushed.image).toBe(image('v1'))
})

test('fails every push and keeps the old tag while the disk is full', async () => {
  pushes = await opened()
  await tag('v1')
  await pushes.stop()
  pushes = await opened(async () => {
    throw new FleetError('no-space', 'the disk is full')
  })
  for (let tries = 0; tries < 2; tries++) {
    await expect(tag('v2')).rejects.toThrow(/full/)
    expect(pushes.resolve('shop', 'prod')?.body.pushed.image).toBe(image('v1'))
  }
})
