import { type Digest, FleetError, LIMITS, openManifest, sha256, toFleetError } from '../../protocol/index.ts'
import { buildImage, bytesOnDisk, imageFilesOf, imageNotFound, unpackImage } from '../../rollout/index.ts'
import { createImageFetcher } from './fetcher.ts'
import { RecentDownloads } from './recent-downloads.ts'
import { theImageMeant } from './reference.ts'
import { type ImageServer, serveImages } from './server.ts'
import { createTraffic } from './transfer/traffic.ts'
import type { ImageContent, ImageFetcher, ImageIntake, ImageLookup, Images, ImagesInit } from './types.ts'

export function createImages(init: ImagesInit): Images {
  const traffic = createTraffic()
  const server = serveImages(init, traffic)
  const intake = createIntake(init, server)
  const recent = new RecentDownloads(init.store)
  const fetcher = createImageFetcher(init, { intake, server, traffic, recent })
  return {
    ...intake,
    ...fetcher,
    ...createLookup(init),
    ...createContent(init, fetcher, recent),
    peers: digest => traffic.of(digest),
    traffic: traffic.total,
    async stop() {
      const stopped = fetcher.stop()
      server.stop()
      await stopped
    },
  }
}

function createIntake(init: ImagesInit, server: ImageServer): ImageIntake {
  const { store } = init
  const assertTrusted: ImageIntake['assertTrusted'] = (digest, endorsement, title) => {
    if (!init.endorsed(digest, endorsement) && !init.vouched(digest))
      throw new FleetError('unauthorized', `image ${title} is not signed by a publisher of this fleet`)
  }
  const admit: ImageIntake['admit'] = async (digest, { manifest, index, endorsement }) => {
    const { name, version } = openManifest(manifest, digest)
    assertTrusted(digest, endorsement, `${name}:${version}`)
    await store.addImage(digest, manifest, index)
    if (init.endorsed(digest, endorsement)) await store.endorse(digest, endorsement)
    init.onServableChange()
    return store.image(digest)!
  }

  return {
    async build(request, options) {
      const known = store.images().length
      const built = await buildImage(store, request, options)
      if (store.images().length > known) init.onComplete?.(built, 'built')
      server.offerAll(built.digest)
      init.onServableChange()
      return built
    },
    async add(manifest, index) {
      const digest = sha256(manifest)
      const isNew = store.image(digest) === undefined
      const image = await store.addImage(digest, manifest, index)
      store.use(digest)
      if (isNew) init.onComplete?.(image, 'built')
      server.offerAll(digest)
      init.onServableChange()
      return image
    },
    async endorse(digest, endorsement) {
      if (!init.endorsed(digest, endorsement))
        throw new FleetError(
          'unauthorized',
          `the submitted signature of image ${digest.slice(0, 12)} was not made by a publisher of this fleet`,
        )
      await store.endorse(digest, endorsement)
      init.onServableChange()
    },
    assertTrusted,
    admit,
    offer: server.offer,
    imported: image => init.onComplete?.(image, 'imported'),
  }
}

function createLookup(init: ImagesInit): ImageLookup {
  const { store } = init
  return {
    list: () => store.images(),
    get: digest => store.image(digest),
    resolve(reference) {
      // Prefer a registry tag to an image with the same `name:version`, since the tag may now point to a newer image.
      const tagged = init.tagged(reference)
      const moved = tagged === undefined ? undefined : store.image(tagged)
      if (moved !== undefined) return moved
      const byName = store.images().filter(({ manifest }) => `${manifest.name}:${manifest.version}` === reference)
      const found =
        byName.length > 0
          ? byName
          : /^[0-9a-f]{4,64}$/.test(reference)
            ? store.images().filter(({ digest }) => digest.startsWith(reference))
            : []
      if (found.length === 0)
        throw new FleetError(
          'not-found',
          `no image ${JSON.stringify(reference)} on this host; see "fleetctl image list"`,
        )
      return theImageMeant(reference, found)
    },
    tagged: init.tagged,
    heldChunks: image => image.index.reduce((sum, ref) => sum + Number(store.has(ref.digest)), 0),
    servable: () => {
      const all = store.images()
      const pushed = all.filter(image => image.endorsement === undefined && init.vouched(image.digest))
      // Put signed images last so that they are still advertised: if the list is too long, the health report keeps only
      // its end.
      const listed = [...pushed, ...all.filter(image => image.endorsement !== undefined)].map(image => image.digest)
      if (listed.length <= LIMITS.images - LIMITS.namedCopies) return listed
      const needed = new Set(init.inDemand?.())
      return [...listed.filter(image => !needed.has(image)), ...listed.filter(image => needed.has(image))]
    },
  }
}

function createContent(init: ImagesInit, fetcher: ImageFetcher, recent: RecentDownloads): ImageContent {
  const { store } = init
  return {
    async verify(digest, { signal, repair, onProgress }) {
      const image = store.image(digest)
      if (image === undefined) throw imageNotFound(digest)
      const bad: Digest[] = []
      const missing: Digest[] = []
      const lacking: number[] = []
      let done = 0
      for (const [at, { digest: chunk, length }] of image.index.entries()) {
        signal.throwIfAborted()
        done += length
        onProgress?.(done)
        try {
          if ((await store.get(chunk)) !== undefined) continue
          missing.push(chunk)
        } catch (error) {
          if (toFleetError(error).code !== 'corrupt') throw error
          bad.push(chunk)
        }
        lacking.push(at)
      }
      if (repair && lacking.length > 0)
        await fetcher.repair(image, lacking, signal).catch(error => {
          if (toFleetError(error).code !== 'unavailable') throw error
        })
      const repaired = lacking.filter(at => store.has(image.index[at]!.digest)).length
      return { chunks: image.index.length, bad, missing, repaired }
    },
    files: imageFilesOf(store),
    unpack: (digest, directory, signal, donor) =>
      init.during(digest, async () => {
        const image = store.image(digest)
        if (image === undefined) throw imageNotFound(digest)
        const arrivals = recent.of(digest)
        // Make room first, because filling the disk would also break writes to the ledger and the database.
        await init.makeRoomBeside(bytesOnDisk(image) + (arrivals?.missingBytes() ?? 0))
        return unpackImage(store, digest, directory, { signal, donor, arrivals })
      }),
  }
}
