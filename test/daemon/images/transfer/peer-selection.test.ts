import { expect, test } from 'vitest'
import { createPeerBackoff } from '../../../../daemon/images/transfer/peer-backoff.ts'
import { createPeerSelector, type DownloadState, MAX_PEERS } from '../../../../daemon/images/transfer/peer-selection.ts'
import { millis, type NodeId, seededRandom } from '../../../../protocol/index.ts'

const nodes = (count: number, name = 'peer') => Array.from({ length: count }, (_, at) => `${name} ${at}` as NodeId)
const SEED = 'seed' as NodeId

/**
 * Simulates peer selection for a download in which every dial succeeds at once. The host is already connected to every
 * provider except the seed.
 */
function downloading(providers: readonly NodeId[], isNear = (_: NodeId) => true) {
  const open = new Set<NodeId>()
  const backoff = createPeerBackoff()
  const partners = createPeerSelector({
    random: seededRandom(1),
    backoff,
    isNear,
    isSeed: peer => peer === SEED,
    network: { links: () => providers.filter(peer => peer !== SEED) },
  })
  const look = (now: number, change: Partial<DownloadState> = {}): NodeId[] => {
    const usual = {
      providers,
      open,
      downloaders: [],
      connecting: new Set<NodeId>(),
      missing: 2 ** 30,
      idle: 0,
      paced: false,
    }
    const called = partners(millis(now), { ...usual, ...change })
    for (const peer of called) open.add(peer)
    return called
  }
  return { open, look, backoff }
}

test('a download dials a seed first, expands to eight peers and replaces any that disconnects', () => {
  const { open, look } = downloading([...nodes(15), SEED])
  expect(look(0)).toEqual([SEED])
  expect(look(300)).toHaveLength(2)
  const [lost] = look(5_000)
  expect(open.size).toBe(8)
  open.delete(lost!)
  expect(look(5_500)).toHaveLength(1)
})

test('dials neighbours before a seed if many peers offer the image or the download is small', () => {
  expect(downloading([...nodes(50), SEED]).look(0)).not.toContain(SEED)
  expect(downloading([...nodes(5), SEED]).look(0, { missing: 2 ** 20 })).not.toContain(SEED)
})

test('downloads a small image from a seed if the neighbours send no chunks', () => {
  const { look } = downloading([...nodes(15), SEED])
  look(0, { missing: 2 ** 20 })
  expect(look(1_500, { missing: 2 ** 20, idle: 3 })[0]).toBe(SEED)
})

test('reserves three connections for peers that do not download from this node', () => {
  const { open, look } = downloading(nodes(30))
  const downloaders = nodes(40, 'taker')
  for (let now = 0; now < 5_000; now += 100) look(now, { downloaders })
  expect(open.size).toBe(MAX_PEERS)
  expect([...open].filter(peer => !downloaders.includes(peer))).toHaveLength(3)
})

test('dials more peers, up to the limit, while a download makes no progress', () => {
  const { open, look } = downloading(nodes(30))
  for (let idle = 0; idle <= 20; idle++) look(500 * idle, { idle })
  expect(open.size).toBe(MAX_PEERS)
})

test('if the seed is in another zone, dials all peers with the image at once, or two on a slow link', () => {
  const far = (peer: NodeId) => peer !== SEED
  expect(downloading([...nodes(15), SEED], far).look(0)).toHaveLength(16)
  expect(downloading([...nodes(15), SEED], far).look(0, { paced: true })).toHaveLength(2)
})

test('redials a timed-out seed as soon as its backoff ends', () => {
  const { look, backoff } = downloading([...nodes(15), SEED])
  backoff.late(SEED, millis(0))
  expect([...look(0), ...look(4_000)]).not.toContain(SEED)
  expect(look(5_500)).toEqual([SEED])
})

test('a nearly finished download dials a neighbour that is still downloading in preference to a seed', () => {
  const downloaders = nodes(1)
  expect(downloading([SEED, ...downloaders]).look(0, { downloaders, missing: 1 })).toEqual(downloaders)
})

test('dials more seeds at increasing intervals while a small download is stalled', () => {
  const [providers, open] = [nodes(30), new Set<NodeId>()]
  const select = createPeerSelector({
    random: seededRandom(1),
    backoff: createPeerBackoff(),
    isNear: () => true,
    isSeed: () => true,
    network: { links: () => [] },
  })
  const state = { providers, open, downloaders: [], connecting: new Set<NodeId>(), missing: 2 ** 20, paced: false }
  const dialled = Array.from({ length: 65 }, (_, idle) => {
    for (const peer of select(millis(500 * idle), { ...state, idle })) open.add(peer)
    return open.size
  })
  expect([0, 4, 16, 64].map(idle => dialled[idle])).toEqual([1, 2, 3, 5])
})

test.each([
  [10, 17],
  [2, 5],
])('a host with %i neighbours dials a second seed after a small download has stalled for %i s', (links, seconds) => {
  const open = new Set([SEED])
  const select = createPeerSelector({
    random: seededRandom(1),
    backoff: createPeerBackoff(),
    isNear: () => true,
    isSeed: () => true,
    network: { links: () => [SEED, ...nodes(links - 1, 'neighbour')] },
  })
  const state = { open, downloaders: [], connecting: new Set<NodeId>(), missing: 2 ** 20, paced: false }
  const dials = Array.from({ length: 65 }, (_, idle) =>
    select(millis(500 * idle), { ...state, providers: [SEED, ...nodes(30)], idle }),
  )
  expect(dials.findIndex(peers => peers.length > 0)).toBe(2 * seconds)
})
