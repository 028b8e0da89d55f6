import { afterEach, beforeEach, expect, test, vi } from 'vitest'
import { createReplicator, type Replicator } from '../../../../daemon/images/replicas/index.ts'
import { type Digest, FleetError, LIMITS, sha256 } from '../../../../protocol/index.ts'
import type { StoredImage, WantedCopies } from '../../../../rollout/index.ts'
import { memberView } from '../../../support/members.ts'
import { quiet } from '../../network/support.ts'

// Tests replica counting when a server holds more images than its health report can list. The images were all built on
// a laptop, which is never assigned replicas.

const version = (index: number): WantedCopies => ({ image: sha256(Buffer.from(`v${index}`)), name: 'shop', copies: 1 })
const ALL = Array.from({ length: 3 * LIMITS.images }, (_, index) => version(index))
const LAPTOP = memberView('laptop', { class: 'intermittent' })
let server = memberView('server')

beforeEach(() => {
  vi.useFakeTimers()
  server = memberView('server')
})
afterEach(() => void vi.useRealTimers())

function start(
  name: 'server' | 'laptop',
  wanted: readonly WantedCopies[],
  lacking: readonly WantedCopies[] = [],
): Replicator {
  const unavailable = () => Promise.reject(new FleetError('unavailable', 'nobody answers'))
  const replicator = createReplicator({
    self: memberView(name).id,
    wanted: () => wanted,
    images: {
      get: digest => ({ digest, index: [{ digest }] }) as unknown as StoredImage,
      learn: unavailable,
      fetch: unavailable,
    },
    has: chunk => !lacking.some(({ image }) => image === chunk),
    hasRoom: async () => true,
    members: () => [LAPTOP, server],
    now: () => Date.now(),
    log: quiet,
    onChange() {
      if (name === 'server') server = { ...server, inventory: replicator.inventory() ?? null }
    },
  })
  return replicator
}
async function keptBy(replicator: Replicator): Promise<readonly Digest[]> {
  await vi.advanceTimersByTimeAsync(6_000)
  return replicator.kept()
}

test('a build host keeps only the images that have not been replicated yet', async () => {
  start('server', ALL.toReversed(), [version(150)])
  const laptop = start('laptop', ALL)
  expect(await keptBy(laptop)).toEqual([version(150).image])
  expect(laptop.status(version(151).image)?.holders).toEqual([{ node: server.id, whole: true }])
})

test('does not count a host as holding a replica of an image that is unknown to that host', async () => {
  start('server', ALL.slice(1))
  expect(await keptBy(start('laptop', ALL))).toContain(version(0).image)
})

test('counts no replicas on a host that is missing too many images to list them all', async () => {
  start('server', ALL, ALL.slice(0, LIMITS.lackingCopies + 1))
  expect(await keptBy(start('laptop', ALL))).toHaveLength(ALL.length)
})

test('stops counting a replica after its holder loses a chunk', async () => {
  const lacking: WantedCopies[] = []
  const replicator = start('server', ALL, lacking)
  const laptop = start('laptop', ALL)
  expect(await keptBy(laptop)).toEqual([])
  lacking.push(version(7))
  replicator.recheck()
  expect(await keptBy(laptop)).toEqual([version(7).image])
})
