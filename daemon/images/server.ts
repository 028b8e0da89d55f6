import type { Digest, NodeId } from '../../protocol/index.ts'
import { createSuperSeeder, type StoredImage } from '../../rollout/index.ts'
import { describeImage } from './transfer/manifest-serve.ts'
import { createReceivedHints } from './transfer/received-delta-hints.ts'
import type { Traffic } from './transfer/traffic.ts'
import { type PeerUpload, serve } from './transfer/upload.ts'
import { SERVICE } from './transfer/wire.ts'
import type { ImagesInit } from './types.ts'

/** Serves manifests and chunks to peers. */
export interface ImageServer {
  /**
   * Announces a chunk to the peers that are downloading its image. `holds` tests whether a peer already has the chunk.
   */
  offer(image: StoredImage, index: number, holds?: (peer: NodeId) => boolean): void
  /**
   * Announces every chunk of an image. This tells peers that are already downloading the image about chunks that a
   * local build has added.
   */
  offerAll(image: Digest): void
  /** The peers that are downloading an image from this node. */
  downloaders(image: Digest): NodeId[]
  stop(): void
}

export function serveImages(init: ImagesInit, traffic: Traffic): ImageServer {
  const { store, network, log } = init
  const hints = createReceivedHints(init.now)
  const uploads = new Set<PeerUpload>()

  network.serve(SERVICE.describe, (_from, body) => describeImage(init, body))
  network.acceptChannels(SERVICE.chunks, channel => {
    void serve(channel, {
      store,
      traffic,
      throttle: init.throttle.up,
      hints,
      log,
      superSeederOf: ({ digest, index }) =>
        [...uploads].find(({ image }) => image === digest)?.superSeeder ?? createSuperSeeder(index.length),
      opened(upload) {
        uploads.add(upload)
        return () => uploads.delete(upload)
      },
    })
  })

  const offer = (image: StoredImage, index: number, holds?: (peer: NodeId) => boolean): void => {
    for (const upload of uploads)
      if (upload.image === image.digest) upload.announce(index, holds?.(upload.peer) === true)
  }

  const offerAll = (digest: Digest): void => {
    const image = store.image(digest)
    if (image === undefined || ![...uploads].some(upload => upload.image === digest)) return
    for (const index of image.index.keys()) offer(image, index)
  }

  return {
    offer,
    offerAll,
    downloaders: image => [...uploads].filter(upload => upload.image === image).map(({ peer }) => peer),
    stop() {
      for (const upload of uploads) upload.close()
    },
  }
}
