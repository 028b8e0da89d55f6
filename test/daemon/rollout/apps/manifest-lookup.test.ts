import { afterEach, beforeEach, expect, test, vi } from 'vitest'
import { createManifestLookup } from '../../../../daemon/rollout/apps/manifest-lookup.ts'
import { encodeManifest, type Manifest, type NodeId, sha256 } from '../../../../protocol/index.ts'
import { image, NODES } from '../../../rollout/ledger/fixtures.ts'

beforeEach(() => void vi.useFakeTimers())
afterEach(() => void vi.useRealTimers())

const MANIFEST: Manifest = {
  format: 1,
  name: 'shop',
  version: '1',
  kind: 'file',
  size: 1,
  chunks: 1,
  index: image('index'),
  labels: {},
  provenance: {},
  requires: {},
  barrier: false,
  reversible: true,
}
const BYTES = encodeManifest(MANIFEST)
const after = (ms: number) => () => new Promise<Uint8Array>(resolve => setTimeout(resolve, ms, BYTES))

/** Creates a manifest lookup with one fake peer per entry of `answers`. `get` runs a lookup for 3 s of fake time. */
function holders(answers: (() => Promise<Uint8Array | null>)[], connected?: NodeId) {
  const asked: number[] = []
  const lookUp = createManifestLookup({
    holders: () => NODES.slice(0, answers.length),
    isConnected: node => node === connected,
    request(node) {
      asked.push(NODES.indexOf(node))
      return answers[NODES.indexOf(node)]!()
    },
    random: { shuffle: (nodes: NodeId[]) => nodes } as never,
  })
  async function get() {
    const found = lookUp(sha256(BYTES), new AbortController().signal)
    await vi.advanceTimersByTimeAsync(3_000)
    return found
  }
  return { asked, get }
}

test('requests a manifest from a slow peer once and caches the late reply', async () => {
  const { asked, get } = holders([after(5_500)])
  expect([await get(), await get(), await get()]).toEqual([undefined, undefined, MANIFEST])
  expect(asked).toEqual([0])
})

test('requests a manifest from a connected peer first', async () => {
  const { asked, get } = holders([after(1), after(1), after(1)], NODES[2])
  expect(await get()).toEqual(MANIFEST)
  expect(asked).toEqual([2])
})

test.each([
  ['is silent', after(60_000)],
  ['no longer has the image', async () => null],
  ['sends another manifest', async () => encodeManifest({ ...MANIFEST, version: '2' })],
])('tries the next peer if the first %s', async (_, answer) => {
  expect(await holders([answer, after(1)]).get()).toEqual(MANIFEST)
})

test('retries a failed request on the next lookup', async () => {
  const { get } = holders([vi.fn().mockRejectedValueOnce(new Error('unreachable')).mockResolvedValue(BYTES)])
  expect([await get(), await get()]).toEqual([undefined, MANIFEST])
})

test('waits for a slow connected peer to send a manifest instead of dialling other peers', async () => {
  const { asked, get } = holders([after(2_900), after(1)], NODES[0])
  expect(await get()).toEqual(MANIFEST)
  expect(asked).toEqual([0])
})
