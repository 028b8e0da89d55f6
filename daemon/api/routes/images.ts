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
  toFleetError,
} from '../../../protocol/index.ts'
import type { StoredImage } from '../../../rollout/index.ts'
import { pause } from '../../base/time-limit.ts'
import type { ClusterDeps, ImageDeps, NodeDeps } from '../deps.ts'
import type { ApiHandlers } from '../http/index.ts'
import { memberFinder } from './member-finder.ts'
import { auditRefusal } from './refusals.ts'

/** How long to wait for a member to offer an image. The offer of a new image takes a while to spread. */
const OFFER_TIMEOUT_MS = 30_000
/** The delay between polls for an offer: a share of the time waited so far, within bounds. */
const OFFER_POLL = { share: 0.1, minMs: 10, maxMs: 250 } as const

interface Deps {
  readonly node: Pick<NodeDeps, 'labels' | 'dataDir'>
  readonly cluster: Pick<ClusterDeps, 'trust' | 'network' | 'members' | 'audit' | 'spread'>
  readonly images: Pick<ImageDeps, 'store' | 'images' | 'retention' | 'keeper' | 'copyOrders' | 'spareCopies'>
}

/** Routes for images and their replicas. An image reference is `name:version`, a digest or a digest prefix. */
export function imageHandlers(deps: Deps) {
  const { cluster } = deps
  const { trust, network, audit } = cluster
  const { store, images, retention, keeper, copyOrders } = deps.images
  const { members, nameOf } = memberFinder(cluster)
  const copiesOf = (image: StoredImage['digest']): Copies | null => {
    const standing = keeper.standing(image)
    if (standing === undefined) return null
    const keepers = standing.keepers.map(({ node, whole }) => ({
      node,
      name: nameOf(node),
      zone: cluster.members()?.find(node)?.zone ?? deps.node.labels().zone,
      whole,
    }))
    return { wanted: standing.wanted, keepers }
  }
  const imageView = (image: StoredImage) => ({
    digest: image.digest,
    name: image.manifest.name,
    version: image.manifest.version,
    kind: image.manifest.kind,
    size: image.manifest.size,
    chunks: image.manifest.chunks,
    held: images.heldChunks(image),
    endorsed: image.endorsement !== undefined,
    pinned: retention.isPinned(image.digest),
    kept: retention.why(image.digest),
    copies: copiesOf(image.digest),
  })
  const nameOfImage = ({ digest, manifest: { name, version } }: StoredImage) => ({ digest, name, version })
  /** Resolves a reference to an image that may not be on this host. Only a full digest can be looked up on peers. */
  const digestOf = (reference: string): StoredImage['digest'] => {
    if (/^[0-9a-f]{64}$/.test(reference)) return reference as StoredImage['digest']
    try {
      return known(reference).digest
    } catch (error) {
      if (toFleetError(error).code !== 'not-found') throw error
      throw new FleetError(
        'not-found',
        `image ${JSON.stringify(reference)} is not known on this host, and fetching it from peers needs its full digest; get that on a host that has it: fleetctl image inspect ${reference}`,
      )
    }
  }
  /** Waits until the image is known here or a member offers it. Throws `unavailable` on timeout. */
  const waitForOffer = async (image: StoredImage['digest'], signal: AbortSignal): Promise<void> => {
    const began = performance.now()
    while (images.get(image) === undefined && !images.isOffered(image)) {
      const waited = performance.now() - began
      if (waited > OFFER_TIMEOUT_MS)
        throw new FleetError('unavailable', `no reachable member has image ${image.slice(0, 12)}`)
      await pause(Math.min(OFFER_POLL.maxMs, OFFER_POLL.minMs + OFFER_POLL.share * waited), signal)
      signal.throwIfAborted()
    }
  }
  /** Resolves a reference to an image that is on this host or is named in a replica order. */
  const known = (reference: string): Pick<ImageCopies, 'digest' | 'name' | 'version'> => {
    const isMeant = ({ body: { image, name, version } }: ReturnType<typeof copyOrders.all>[number]): boolean =>
      `${name}:${version}` === reference || image === reference
    try {
      return nameOfImage(images.resolve(reference))
    } catch (error) {
      const [order, ...others] = copyOrders.all().filter(isMeant)
      if (order === undefined || others.length > 0 || toFleetError(error).code !== 'not-found') throw error
      const { image: digest, name, version } = order.body
      return { digest, name, version }
    }
  }
  const imageCopies = (reference: string): ImageCopies => {
    const image = known(reference)
    return { ...image, copies: copiesOf(image.digest), orderedAt: copyOrders.get(image.digest)?.clock ?? 0 }
  }
  const setPinned = async (reference: string, pinned: boolean) => {
    const image = images.resolve(reference)
    await retention.pin(image.digest, pinned)
    return { ...nameOfImage(image), pinned }
  }

  return {
    'GET /v1/images': () => ({ images: images.list().map(imageView) }),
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
      return { from: nameOfImage(from), to: nameOfImage(to), ...difference }
    },
    async 'POST /v1/images/build'({ body: build }, progress, signal) {
      const { policy } = trust.demand()
      const kind =
        build.kind ?? ((await stat(build.path).catch(() => undefined))?.isDirectory() === true ? 'tree' : 'file')
      const built = await images.build(
        {
          ...build,
          kind,
          fleetKeys: keysOfFleet(policy, members().members()),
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
    async 'POST /v1/images/:ref/fetch'({ params }, progress, signal) {
      trust.demand()
      let last: FetchProgress = { done: 0, total: 0, reused: 0, rate: 0, etaSeconds: null, peers: 0 }
      const digest = digestOf(params.ref)
      await waitForOffer(digest, signal)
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
    'GET /v1/images/:ref/copies': ({ params }) => imageCopies(params.ref),
    async 'POST /v1/images/:ref/copies'({ params: { ref: reference }, body: { statement } }) {
      const { digest, name, version } = known(reference)
      await auditRefusal(audit, 'copies-refused', `a replica order for ${name}:${version}`, async () => {
        const { body } = openCopiesOrder(trust.demand(), statement)
        if (body.image !== digest)
          throw new FleetError(
            'bad-input',
            `the signed order is for image ${body.image.slice(0, 12)}, not ${reference}`,
          )
        // Store and gossip the order before acting on it.
        await cluster.spread('copies', statement)
        copyOrders.take(statement, false)
      })
      return imageCopies(digest)
    },
    'GET /v1/images/:ref/peers'({ params }) {
      const digest = digestOf(params.ref)
      const traffic = images.peers(digest)
      const offering = members()
        .members()
        .filter(member => member.id !== network.self && member.images.includes(digest))
        .map(member => member.id)
      return {
        copies: copiesOf(digest),
        peers: [...new Set([...traffic.keys(), ...offering])].map(node => {
          const seen = traffic.get(node)
          return {
            node,
            name: nameOf(node),
            bytes: seen?.received ?? 0,
            sent: seen?.sent ?? 0,
            offers: offering.includes(node),
            banned: seen?.banned !== undefined,
          }
        }),
      }
    },
  } satisfies Partial<ApiHandlers>
}
