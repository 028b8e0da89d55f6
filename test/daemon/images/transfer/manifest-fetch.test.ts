import { randomBytes } from 'node:crypto'
import { expect, onTestFinished, test, vi } from 'vitest'
import { pause } from '../../../../daemon/base/time-limit.ts'
import { createManifestFetcher, type ManifestFetcherInit } from '../../../../daemon/images/transfer/manifest-fetch.ts'
import { indexResponse } from '../../../../daemon/images/transfer/manifest-serve.ts'
import {
  decodeManifestRequest,
  encodeManifestResponse,
  type ManifestRequest,
} from '../../../../daemon/images/transfer/wire.ts'
import type { Network } from '../../../../daemon/network/index.ts'
import {
  type ChunkRef,
  type Digest,
  encodeManifest,
  FleetError,
  openIndex,
  openManifest,
  seededRandom,
  sha256,
} from '../../../../protocol/index.ts'
import type { ImageStore, StoredImage } from '../../../../rollout/index.ts'
import { nodeNumber } from '../../../membership/support.ts'
import { manifestOf } from '../../../support/manifest.ts'
import { quiet } from '../../network/support.ts'

// Tests fetching a manifest and its chunk index from one provider. If the receiver already knows most of the chunks,
// the provider sends only a prefix of each digest in the index.

const some = (count: number): ChunkRef[] =>
  Array.from({ length: count }, () => ({ digest: sha256(randomBytes(8)), length: 60_000 }))
const old = some(2_000)

/** Creates a fetcher on a host that has no images. `network` and `init` replace the defaults. */
const fetcherWith = (network: Partial<Network>, init: Partial<ManifestFetcherInit>) =>
  createManifestFetcher({
    network: { self: nodeNumber(1), links: () => [], silentFor: () => Number.POSITIVE_INFINITY, ...network } as Network,
    store: { image: (_: Digest) => undefined, images: () => [] } as Partial<ImageStore> as ImageStore,
    random: seededRandom(1),
    log: quiet,
    providers: () => [nodeNumber(2)],
    vouched: () => false,
    assertTrusted() {},
    admit: () => Promise.reject(new Error('nothing was fetched')),
    ...init,
  })

/**
 * Fetches the chunk index `next` to a host that knows the chunks in `known`. `answer` builds the provider's responses.
 * Returns the requests and the total size of the responses.
 */
async function learn(
  next: readonly ChunkRef[],
  known: readonly ChunkRef[],
  answer: typeof indexResponse = indexResponse,
) {
  const manifest = encodeManifest(manifestOf(next))
  const questions: ManifestRequest[] = []
  let bytes = 0
  const network = {
    async request(_peer, _service, body) {
      const question = decodeManifestRequest(body)
      questions.push(question)
      const description = encodeManifestResponse({
        manifest,
        endorsement: new Uint8Array(9),
        ...answer(next, question),
      })
      bytes += description.byteLength
      return description
    },
  } as Partial<Network>
  const learning = fetcherWith(network, {
    store: {
      image: (_: Digest) => undefined,
      images: () =>
        known.length === 0 ? [] : [{ digest: sha256(Buffer.from('old')), index: known } as unknown as StoredImage],
    } as Partial<ImageStore> as ImageStore,
    async admit(digest, parts) {
      const opened = openManifest(parts.manifest, digest)
      return { digest, manifest: opened, index: openIndex(parts.index, opened), endorsement: parts.endorsement }
    },
  })
  const learnt = await learning(sha256(manifest), AbortSignal.timeout(10_000))
  expect(learnt.index).toEqual(next)
  return { questions, bytes }
}

const changed = [...old.slice(0, 700), ...some(3), ...old.slice(703, 1_500), ...some(1), ...old.slice(1_500)]

test('fetches a chunk index as six-byte digest prefixes, then full entries only for unknown chunks', async () => {
  const { questions, bytes } = await learn(changed, old)
  expect(questions.map(({ runs }) => runs)).toEqual([
    [],
    [
      [700, 3],
      [1_500, 1],
    ],
  ])
  expect(bytes).toBeLessThan(2_001 * 6 + 2_000)
})

test("requests an image's full chunk index when this host knows few or none of its chunks", async () => {
  expect((await learn(changed, [])).questions).toMatchObject([{ short: false }])
  expect((await learn(changed, some(50))).questions).toMatchObject([{ short: true }, { short: false, runs: [] }])
})

test('accepts a full index from a provider that does not support digest prefixes', async () => {
  const { questions } = await learn(changed, old, (index, { part }) =>
    indexResponse(index, { part, short: false, runs: [] }),
  )
  expect(questions).toHaveLength(1)
})

test('falls back to the full index on a digest prefix collision', async () => {
  const twin = { digest: `${changed[701]!.digest.slice(0, 12)}${'0'.repeat(52)}` as Digest, length: 1 }
  const { questions } = await learn(changed, [...old, twin])
  expect(questions.at(-1)).toMatchObject({ short: false, runs: [] })
})

test('falls back to the full index if the abbreviated index is truncated or corrupt', async () => {
  for (const change of [
    (bytes: Uint8Array) => bytes.subarray(0, bytes.byteLength - 7),
    (bytes: Uint8Array) => randomBytes(bytes.byteLength),
    () => new Uint8Array(),
  ]) {
    const { questions } = await learn(changed, old, (index, question) => {
      const answer = indexResponse(index, question)
      return question.short || question.runs.length > 0 ? { ...answer, part: change(answer.part) } : answer
    })
    expect(questions.at(-1)).toMatchObject({ short: false, runs: [] })
  }
})

test('requests the missing parts of a chunk index in batches of 512 ranges', async () => {
  const fresh = some(2_000)
  const { questions } = await learn(
    old.map((ref, at) => (at % 3 === 0 ? fresh[at]! : ref)),
    old,
  )
  expect(questions.length).toBe(1 + Math.ceil(667 / 512))
})

test('bounds the size of an index response for any request', () => {
  const runs = Array.from({ length: 512 }, () => [0, 2 ** 40] as const)
  expect(indexResponse(some(200), { part: 0, short: false, runs }).part.byteLength).toBeLessThan(1_000_000)
  expect(indexResponse(some(5), { part: 2 ** 50, short: true, runs: [] }).part.byteLength).toBe(0)
})

test('fails without retrying when the local disk is full', async () => {
  const manifest = encodeManifest(manifestOf(old))
  let asked = 0
  const learning = fetcherWith(
    {
      async request(_peer, _service, body) {
        asked += 1
        return encodeManifestResponse({
          manifest,
          endorsement: new Uint8Array(9),
          ...indexResponse(old, decodeManifestRequest(body)),
        })
      },
    },
    {
      admit: () => Promise.reject(new FleetError('no-space', 'the disk is full')),
    },
  )
  await expect(learning(sha256(manifest), AbortSignal.timeout(10_000))).rejects.toThrow('the disk is full')
  expect(asked).toBe(1)
})

test('tries every provider before retrying a provider that timed out', async () => {
  vi.useFakeTimers()
  onTestFinished(() => void vi.useRealTimers())
  const providers = [2, 3, 4, 5, 6, 7].map(nodeNumber)
  const asked: string[] = []
  const stop = new AbortController()
  const learning = fetcherWith(
    {
      links: () => providers,
      async request(peer) {
        if (asked.push(peer) === providers.length) stop.abort()
        throw new FleetError('timeout', 'no answer')
      },
    },
    {
      providers: () => providers,
    },
  )
  const ended = learning(sha256(Buffer.from('image')), stop.signal).catch(() => undefined)
  await vi.advanceTimersByTimeAsync(10 * 60_000)
  await ended
  expect(asked.toSorted()).toEqual(providers.toSorted())
})

/** Starts a fetch from six linked providers that do not answer in time. The first answers once `state.isBack` is set. */
function fetchAmongDevices({ areActive }: { areActive: boolean }) {
  vi.useFakeTimers()
  const stop = new AbortController()
  onTestFinished(() => {
    stop.abort()
    vi.useRealTimers()
  })
  const manifest = encodeManifest(manifestOf(old))
  const providers = [2, 3, 4, 5, 6, 7].map(nodeNumber)
  const state = { isBack: false, isFetched: false, asked: 0 }
  const isUp = (peer: string): boolean => state.isBack && peer === providers[0]
  const learning = fetcherWith(
    {
      links: () => providers,
      silentFor: peer => (areActive || isUp(peer) ? 0 : Number.POSITIVE_INFINITY),
      async request(peer, _service, body, { signal }) {
        state.asked += 1
        while (!isUp(peer)) {
          await pause(1_000, signal)
          if (signal.aborted) throw new FleetError('timeout', 'no answer')
        }
        const index = indexResponse(old, decodeManifestRequest(body))
        return encodeManifestResponse({ manifest, endorsement: new Uint8Array(9), ...index })
      },
    },
    {
      providers: () => providers,
      async admit() {
        state.isFetched = true
      },
    },
  )
  learning(sha256(manifest), stop.signal).catch(() => undefined)
  return state
}

test.each([20, 45, 100, 170, 400, 1_000])(
  'after %i s offline, a device asks the provider that it hears within seconds',
  async seconds => {
    const state = fetchAmongDevices({ areActive: false })
    await vi.advanceTimersByTimeAsync(seconds * 1_000)
    state.isBack = true
    await vi.advanceTimersByTimeAsync(7_000)
    expect(state.isFetched).toBe(true)
  },
)

test('gives providers that are active but slow ever more time to answer', async () => {
  const state = fetchAmongDevices({ areActive: true })
  await vi.advanceTimersByTimeAsync(600_000)
  expect(state.asked).toBeLessThanOrEqual(9)
})
