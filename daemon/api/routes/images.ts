import { stat } from 'node:fs/promises'
import {
  type Copies,
  ENDORSEMENT,
  type FetchProgress,
  FleetError,
  type ImageCopies,
  keysOfFleet,
  open,
  openCopiesOrder,
  type SpareCopyProgress,
} from '../../../protocol/index.ts'
import type { StoredImage } from '../../../rollout/index.ts'
import { estimateTransfer } from '../../images/index.ts'
import type { ServerDeps } from '../deps.ts'
import type { ApiHandlers } from '../http/index.ts'
import { imageFinder, nameOfImage, waitForOffer } from './image-lookup.ts'
import { memberFinder } from './member-finder.ts'
import { auditRefusal } from './refusals.ts'

/** Routes for the images on this host. An image reference is `name:version`, a digest or a digest prefix. */
export function imageHandlers(deps: ServerDeps) {
  const { trust } = deps.cluster
  const { store, images, retention } = deps.images
  const { list } = memberFinder(deps.cluster)
  const imageView = (image: StoredImage, why = retention.whyKept()) => ({
    digest: image.digest,
    name: image.manifest.name,
    version: image.manifest.version,
    kind: image.manifest.kind,
    size: image.manifest.size,
    chunks: image.manifest.chunks,
    held: images.heldChunks(image),
    endorsed: image.endorsement !== undefined,
    pinned: retention.isPinned(image.digest),
    kept: why(image.digest),
    copies: copiesOf(deps, image.digest),
  })
  const setPinned = async (reference: string, pinned: boolean) => {
    const image = images.resolve(reference)
    await retention.pin(image.digest, pinned)
    return { ...nameOfImage(image), pinned }
  }

  return {
    'GET /v1/images'() {
      const why = retention.whyKept()
      return { images: images.list().map(image => imageView(image, why)) }
    },
    'GET /v1/images/:ref'({ params }) {
      const image = images.resolve(params.ref)
      const endorsers =
        image.endorsement === undefined ? [] : open(ENDORSEMENT, trust.demand().fleet, image.endorsement).signers
      return { ...imageView(image), manifest: image.manifest, endorsers }
    },
    async 'GET /v1/images/:ref/diff'({ params, query }, signal) {
      const { differenceOf } = await import('../../../rollout/index.ts')
      const [from, to] = [images.resolve(query.since), images.resolve(params.ref)]
      const difference = await differenceOf(store, from.digest, to.digest, signal)
      const transfer = await estimateTransfer({ store, base: from, image: to, signal })
      return { from: nameOfImage(from), to: nameOfImage(to), ...difference, transfer }
    },
    async 'POST /v1/images/build'({ body: build }, progress, signal) {
      const { policy } = trust.demand()
      const kind =
        build.kind ?? ((await stat(build.path).catch(() => undefined))?.isDirectory() === true ? 'tree' : 'file')
      const built = await images.build(
        {
          ...build,
          kind,
          fleetKeys: keysOfFleet(policy, list()),
          wasUpgradedFromFirst: !deps.node.dataDir.acceptsReleases,
        },
        { signal, onProgress: done => progress({ done, total: done }) },
      )
      const { name, version, size, chunks } = built.manifest
      const { digest, newChunks, warnings } = built
      return { digest, name, version, size, chunks, newChunks, ...(warnings.length > 0 ? { warnings } : {}) }
    },
    async 'POST /v1/images/:ref/endorsement'({ params, body }) {
      await images.endorse(images.resolve(params.ref).digest, body.statement)
      return {}
    },
    async 'POST /v1/images/:ref/verify'({ params, query }, progress, signal) {
      const image = images.resolve(params.ref)
      const result = await images.verify(image.digest, {
        signal,
        repair: query.repair === 'true',
        onProgress: done => progress({ done, total: image.manifest.size }),
      })
      return {
        digest: image.digest,
        chunks: result.chunks,
        missing: result.missing.length,
        damaged: result.bad,
        repaired: result.repaired,
      }
    },
    'POST /v1/images/:ref/pin': ({ params }) => setPinned(params.ref, true),
    'POST /v1/images/:ref/unpin': ({ params }) => setPinned(params.ref, false),
    async 'POST /v1/images/:ref/remove'({ params }) {
      const image = images.resolve(params.ref)
      return { ...nameOfImage(image), bytes: await retention.remove(image.digest) }
    },
    async 'POST /v1/images/gc'({ body: options }) {
      const known = new Map(images.list().map(image => [image.digest, nameOfImage(image)]))
      const { images: gone, chunks, bytes, space } = await retention.collect(options)
      return {
        images: gone.map(digest => known.get(digest)!),
        chunks: chunks.length,
        bytes,
        dryRun: options.dryRun,
        ...space,
      }
    },
  } satisfies Partial<ApiHandlers>
}

/** Routes that copy images between members, and show where the copies are. */
export function replicaHandlers(deps: ServerDeps) {
  const { cluster } = deps
  const { trust, network, audit } = cluster
  const { images, copyOrders } = deps.images
  const { list, nameOf } = memberFinder(cluster)
  const { known, digestOf } = imageFinder(deps.images)
  const imageCopies = (reference: string): ImageCopies => {
    const image = known(reference)
    return { ...image, copies: copiesOf(deps, image.digest), orderedAt: copyOrders.get(image.digest)?.clock ?? 0 }
  }

  return {
    async 'POST /v1/images/:ref/fetch'({ params }, progress, signal) {
      trust.demand()
      let last: FetchProgress = { done: 0, total: 0, reused: 0, rate: 0, etaSeconds: null, peers: 0 }
      const digest = digestOf(params.ref)
      await waitForOffer(images, digest, signal)
      const image = await images.fetch(digest, {
        signal,
        onProgress(next) {
          last = next
          void progress(next)
        },
      })
      return { ...last, done: image.manifest.size, total: image.manifest.size, etaSeconds: 0 }
    },
    async 'POST /v1/images/:ref/spare'({ params, body }, progress, signal) {
      trust.demand()
      const options = { signal, onProgress: (next: SpareCopyProgress) => void progress(next) }
      return deps.images.spareCopies.ensure(digestOf(params.ref), body.prefer, options)
    },
    'GET /v1/images/:ref/copies': ({ params }) => imageCopies(params.ref),
    async 'POST /v1/images/:ref/copies'({ params: { ref: reference }, body: { statement } }) {
      const { digest, name, version } = known(reference)
      await auditRefusal(audit, 'copies-refused', `a replica order for ${name}:${version}`, async () => {
        const { body } = openCopiesOrder(trust.demand(), statement)
        if (body.image !== digest)
          throw new FleetError(
            'bad-input',
            `cannot set the number of copies: the signed request is for image ${body.image.slice(0, 12)}, not ${reference}`,
          )
        // Store and gossip the signed request before this node applies the new number of copies.
        await cluster.spread('copies', statement)
        copyOrders.take(statement, false)
      })
      return imageCopies(digest)
    },
    'GET /v1/images/:ref/peers'({ params }) {
      const digest = digestOf(params.ref)
      const traffic = images.peers(digest)
      const offering = list()
        .filter(member => member.id !== network.self && member.images.includes(digest))
        .map(member => member.id)
      const offers = new Set(offering)
      return {
        copies: copiesOf(deps, digest),
        peers: [...new Set([...traffic.keys(), ...offering])].map(node => {
          const seen = traffic.get(node)
          return {
            node,
            name: nameOf(node),
            bytes: seen?.received ?? 0,
            sent: seen?.sent ?? 0,
            offers: offers.has(node),
            banned: seen?.banned !== undefined,
          }
        }),
      }
    },
  } satisfies Partial<ApiHandlers>
}

function copiesOf(deps: ServerDeps, image: StoredImage['digest']): Copies | null {
  const { cluster } = deps
  const { nameOf } = memberFinder(cluster)
  const status = deps.images.replicator.status(image)
  if (status === undefined) return null
  const keepers = status.holders.map(({ node, whole }) => ({
    node,
    name: nameOf(node),
    zone: cluster.members()?.find(node)?.zone ?? deps.node.labels().zone,
    whole,
  }))
  return { wanted: status.wanted, keepers }
}
