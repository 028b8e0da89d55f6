import { stat } from 'node:fs/promises'
import {
  type Copies,
  ENDORSEMENT,
  type FetchProgress,
  FleetError,
  type ImageCopies,
  open,
  openCopiesOrder,
  toFleetError,
} from '../../../protocol/index.ts'
import type { StoredImage } from '../../../rollout/index.ts'
import { pause } from '../../base/time-limit.ts'
import type { FleetService } from '../http/index.ts'
import type { Scope } from './scope.ts'

/** How long a member that offers an image is looked for: who has just built it may not have said so to everybody yet. Milliseconds. */
const SOUGHT = 30_000
/** The pause between two looks, as a share of how long it has been sought, and in milliseconds at least and at most. */
const LOOK = { share: 0.1, least: 10, most: 250 } as const

/** Images as the API offers them. */
export function imageAnswers({ fleetd, members, nameOf, noted }: Scope) {
  const { trust, images, retention, network, keeper, copyOrders } = fleetd
  const copiesOf = (image: StoredImage['digest']): Copies | null => {
    const standing = keeper.standing(image)
    if (standing === undefined) return null
    const keepers = standing.keepers.map(({ node, whole }) => ({
      node,
      name: nameOf(node),
      zone: fleetd.members()?.find(node)?.zone ?? fleetd.labels().zone,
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
  /** An image that may not be here yet: by whole digest it can be asked of others. */
  const digestOf = (reference: string): StoredImage['digest'] => {
    if (/^[0-9a-f]{64}$/.test(reference)) return reference as StoredImage['digest']
    try {
      return known(reference).digest
    } catch (error) {
      if (toFleetError(error).code !== 'not-found') throw error
      throw new FleetError(
        'not-found',
        `image ${JSON.stringify(reference)} is not known on this host, and others are asked for whole digests alone; a host that has it prints that: fleetctl image inspect ${reference}`,
      )
    }
  }
  /** Throws `unavailable` when nobody offers an image that is not even known here. */
  const offered = async (image: StoredImage['digest'], signal: AbortSignal): Promise<void> => {
    const began = performance.now()
    while (images.get(image) === undefined && !images.isOffered(image)) {
      const sought = performance.now() - began
      if (sought > SOUGHT)
        throw new FleetError('unavailable', `no member that can be reached has image ${image.slice(0, 12)}`)
      await pause(Math.min(LOOK.most, LOOK.least + LOOK.share * sought), signal)
      signal.throwIfAborted()
    }
  }
  /** An image that is here, or that members were told to keep. */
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

  return {
    images: () => ({ images: images.list().map(imageView) }),
    image(reference) {
      const image = images.resolve(reference)
      const endorsers =
        image.endorsement === undefined ? [] : open(ENDORSEMENT, trust.demand().fleet, image.endorsement).signers
      return { ...imageView(image), manifest: image.manifest, endorsers }
    },
    async diffImages(first, second, signal) {
      const { differenceOf } = await import('../../../rollout/index.ts')
      const [from, to] = [images.resolve(first), images.resolve(second)]
      const difference = await differenceOf(fleetd.store, from.digest, to.digest, signal)
      return { from: nameOfImage(from), to: nameOfImage(to), ...difference }
    },
    async buildImage(build, progress, signal) {
      trust.demand()
      const kind =
        build.kind ?? ((await stat(build.path).catch(() => undefined))?.isDirectory() === true ? 'tree' : 'file')
      const built = await images.build(
        { ...build, kind },
        { signal, onProgress: done => progress({ done, total: done }) },
      )
      const { name, version, size, chunks } = built.manifest
      const { digest, newChunks, warnings } = built
      return { digest, name, version, size, chunks, newChunks, ...(warnings.length > 0 ? { warnings } : {}) }
    },
    endorseImage: (reference, statement) => images.endorse(images.resolve(reference).digest, statement),
    async fetchImage(reference, progress, signal) {
      trust.demand()
      let last: FetchProgress = { done: 0, total: 0, reused: 0, rate: 0, etaSeconds: null, peers: 0 }
      const digest = digestOf(reference)
      await offered(digest, signal)
      const image = await images.fetch(digest, {
        signal,
        onProgress(next) {
          last = next
          progress(next)
        },
      })
      return { ...last, done: image.manifest.size, total: image.manifest.size, etaSeconds: 0 }
    },
    async verifyImage(reference, repair, progress, signal) {
      const image = images.resolve(reference)
      const result = await images.verify(image.digest, {
        signal,
        repair,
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
    async exportImage(reference, options) {
      const { exportImage } = await import('../../images/bundles/index.ts')
      const since = options.since === undefined ? undefined : images.resolve(options.since)
      return exportImage(fleetd, images.resolve(reference), { since, withPlan: options.withPlan })
    },
    async importImage(path, progress, signal) {
      const { importImage } = await import('../../images/bundles/index.ts')
      return importImage(fleetd, path, { signal, onProgress: progress })
    },
    async pinImage(reference, pinned) {
      const image = images.resolve(reference)
      await retention.pin(image.digest, pinned)
      return { ...nameOfImage(image), pinned }
    },
    async removeImage(reference) {
      const image = images.resolve(reference)
      return { ...nameOfImage(image), bytes: await retention.remove(image.digest) }
    },
    async collectImages(options) {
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
    imageCopies,
    async orderCopies(reference, statement) {
      const { digest, name, version } = known(reference)
      await noted('copies-refused', `a word on the copies of ${name}:${version}`, async () => {
        const { body } = openCopiesOrder(trust.demand(), statement)
        if (body.image !== digest)
          throw new FleetError(
            'bad-input',
            `what was signed is about image ${body.image.slice(0, 12)}, not ${reference}`,
          )
        // On the disk here, and on its way to the others, before anybody goes by it.
        await fleetd.spread('copies', statement)
        copyOrders.take(statement, false)
      })
      return imageCopies(digest)
    },
    imagePeers(reference) {
      const digest = digestOf(reference)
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
  } satisfies Partial<FleetService>
}
