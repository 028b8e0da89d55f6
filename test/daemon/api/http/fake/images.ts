import { tmpdir } from 'node:os'
import type { ApiHandlers } from '../../../../../daemon/api/http/index.ts'
import {
  type Digest,
  ENDORSEMENT,
  FleetError,
  type ImageDetail,
  isPublisher,
  open,
  openCopiesOrder,
  sha256,
} from '../../../../../protocol/index.ts'
import { type BuildRequest, buildImage, type ImageStore } from '../../../../../rollout/index.ts'
import { manifestOf } from '../../../../support/manifest.ts'
import type { Ground } from './fake.ts'
import { nodeId } from './samples.ts'

async function trueDigest(request: BuildRequest): Promise<Digest> {
  const nowhere = {
    hold: () => ({ keep() {}, release() {} }),
    has: () => true,
    images: () => [],
    async put() {},
    async addImage() {},
  }
  return (await buildImage(nowhere as unknown as ImageStore, request, { signal: new AbortController().signal })).digest
}

function setPinned(fake: Ground['fake'], image: ImageDetail, pinned: boolean) {
  fake.images.set(image.digest, { ...image, pinned, kept: pinned ? ['pinned'] : [] })
  return { digest: image.digest, name: image.name, version: image.version, pinned }
}

/** Creates the fake API handlers for images and image replication. */
export const imageCalls = ({ fake, trip, demand, find }: Ground) =>
  ({
    'GET /v1/images': () => ({ images: [...fake.images.values()] }),
    'GET /v1/images/:ref': ({ params }) => find(params.ref),
    async 'POST /v1/images/build'({ body: request }, progress) {
      const { path, name, version, kind, labels, provenance } = request
      trip()
      void progress({ done: 10, total: null })
      // Compute the real digest for CLI tests, because fleetctl checks the digest before signing. Use a made-up digest
      // for other tests, whose paths do not exist.
      const digest = path.startsWith(`${tmpdir()}/fleetctl-test-`)
        ? await trueDigest(request)
        : sha256(Buffer.from(path + name + version))
      const size = 4096
      const manifest = manifestOf([], { name, version, kind, labels, provenance, size, chunks: 3, index: digest })
      const image = { digest, name, version, kind, size, chunks: 3, held: 3, pinned: false, kept: [], copies: null }
      fake.images.set(digest, { ...image, endorsed: false, endorsers: [], manifest })
      return { digest, name, version, size, chunks: 3, newChunks: 2 }
    },
    async 'POST /v1/images/:ref/endorsement'({ params: { ref }, body: { statement } }) {
      const image = find(ref)
      const endorsement = open(ENDORSEMENT, demand().fleet, statement)
      if (endorsement.body.image !== image.digest) throw new FleetError('bad-input', 'that endorses another image')
      if (!isPublisher(demand(), endorsement)) throw new FleetError('unauthorized', 'not signed by a publisher')
      fake.images.set(image.digest, { ...image, endorsed: true, endorsers: endorsement.signers })
      return {}
    },
    async 'POST /v1/images/:ref/spare'({ params: { ref } }, progress) {
      void progress({ name: 'beta', done: 0, total: find(ref).size })
      return { holders: ['alpha', 'beta'], problems: [] }
    },
    async 'POST /v1/images/:ref/fetch'({ params: { ref } }, progress) {
      const { size } = find(ref)
      const at = (done: number) => ({ done, total: size, reused: 0, rate: 1e6, etaSeconds: 1, peers: 2 })
      void progress(at(1024))
      trip()
      return { ...at(size), etaSeconds: 0 }
    },
    async 'GET /v1/images/:ref/diff'({ params: { ref: second }, query: { since: first } }) {
      trip()
      const named = ({ digest, name, version }: ImageDetail) => ({ digest, name, version })
      const changes = [{ path: 'lib/prices.js', what: 'content' as const }]
      return {
        from: named(find(first)),
        to: named(find(second)),
        changes,
        total: 1,
        lacking: { chunks: 1, bytes: 2048 },
        transfer: { bytes: 300, fastLink: { minBytes: 300, maxBytes: 300 } },
      }
    },
    async 'GET /v1/images/:ref/bundle'({ params: { ref }, query: { since, plan } }) {
      trip()
      const { name, version } = find(ref)
      const bytes = Buffer.from(
        `bundle of ${name}:${version} since ${since ?? 'ever'}${plan === 'true' ? ' with plan' : ''}`,
      )
      return {
        name: `${name}-${version}.bundle`,
        size: bytes.byteLength,
        async send(write) {
          await write(bytes.subarray(0, 6))
          trip()
          await write(bytes.subarray(6))
        },
      }
    },
    async 'POST /v1/images/import'({ body: { path } }, progress) {
      trip()
      void progress({ done: 1024, total: 4096 })
      const plans = [
        { group: 'web', generation: 3, started: true, reason: '' },
        { group: 'db', generation: 1, started: false, reason: 'it is for another group' },
      ]
      const digest = sha256(Buffer.from(path))
      return { digest, name: 'shop', version: 'v1', size: 4096, chunks: 3, newChunks: 2, policies: 1, plans }
    },
    async 'POST /v1/images/:ref/verify'({ params: { ref }, query }, progress) {
      const { digest, chunks } = find(ref)
      void progress({ done: 1, total: 3 })
      return {
        digest,
        chunks,
        missing: 0,
        damaged: fake.damaged,
        repaired: query.repair === 'true' ? fake.damaged.length : 0,
      }
    },
    'POST /v1/images/:ref/pin': ({ params }) => setPinned(fake, find(params.ref), true),
    'POST /v1/images/:ref/unpin': ({ params }) => setPinned(fake, find(params.ref), false),
    async 'POST /v1/images/:ref/remove'({ params: { ref } }) {
      const { digest, name, version, kept } = find(ref)
      if (kept.length > 0) throw new FleetError('refused', `${name}:${version} is needed on this host: it is pinned`)
      fake.images.delete(digest)
      return { digest, name, version, bytes: 4096 }
    },
    async 'POST /v1/images/gc'({ body: { all, dryRun } }) {
      const going = [...fake.images.values()].filter(image => all && image.kept.length === 0)
      if (!dryRun) for (const { digest } of going) fake.images.delete(digest)
      const images = going.map(({ digest, name, version }) => ({ digest, name, version }))
      const space = { used: 8192, quota: 2 ** 30, free: 2 ** 31, minFree: 2 ** 28 }
      return { images, chunks: 3 * going.length, bytes: 4096 * going.length, dryRun, ...space }
    },
    'GET /v1/images/:ref/copies'({ params: { ref } }) {
      const { digest, name, version, copies } = find(ref)
      return { digest, name, version, copies, orderedAt: fake.copiesOrder?.clock ?? 0 }
    },
    async 'POST /v1/images/:ref/copies'({ params: { ref }, body: { statement } }) {
      fake.copiesOrder = openCopiesOrder(demand(), statement)
      const { copies: wanted } = fake.copiesOrder.body
      const image = find(ref)
      const keepers = ['alpha', 'beta', 'gamma']
        .slice(0, wanted)
        .map(name => ({ node: nodeId(), name, zone: 'z', whole: true }))
      Object.assign(image, { copies: wanted === 0 ? null : { wanted, keepers } })
      const { digest, name, version, copies } = image
      return { digest, name, version, copies, orderedAt: fake.copiesOrder.clock }
    },
    'GET /v1/images/:ref/peers'({ params: { ref } }) {
      find(ref)
      const peer = { node: nodeId(), name: 'beta', bytes: 3072, sent: 0, offers: true, banned: false }
      return { copies: find(ref).copies, peers: [peer, { ...peer, name: 'liar', banned: true }] }
    },
  }) satisfies Partial<ApiHandlers>
