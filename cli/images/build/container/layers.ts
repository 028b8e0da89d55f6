import { createHash } from 'node:crypto'
import { type Digest, FleetError } from '../../../../protocol/index.ts'
import { MAX_IMAGE_BYTES } from '../../../../protocol/tree/index.ts'
import type { ContentBlob } from '../content.ts'
import { compressionOfFile, decompress, UnsupportedCompression } from '../decompress.ts'
import type { BlobStore } from './blobs.ts'

export interface UnpackOptions {
  readonly signal: AbortSignal
  /** Called with the total number of bytes decompressed so far, across all layers. */
  readonly onProgress?: (bytes: number) => void
  readonly maxBytes?: number
}

/**
 * Provides an image's layers as uncompressed tars, so that versions of a layer can share chunks. Compressed layers
 * cannot, because one changed file alters all later bytes. To save memory and disk space, a layer is decompressed again
 * on each read.
 */
export class PlainLayers {
  private readonly tars = new Map<Digest, ContentBlob>()
  private unpackedBytes = 0

  constructor(
    private readonly store: Pick<BlobStore, 'pathOf'>,
    private readonly options: UnpackOptions,
  ) {}

  /**
   * Returns a layer's uncompressed tar. Throws `corrupt` if the tar's digest differs from `diffId`, which comes from
   * the image configuration.
   */
  async tarOf(layer: ContentBlob, diffId: string): Promise<ContentBlob> {
    if (diffId === `sha256:${layer.digest}`) return layer
    const tar = this.tars.get(layer.digest) ?? (await this.unpack(layer))
    this.tars.set(layer.digest, tar)
    if (diffId === `sha256:${tar.digest}`) return tar
    throw new FleetError(
      'corrupt',
      `layer sha256:${layer.digest} does not match its diff_id in the image configuration; ` +
        'build the image again, without encryption and with gzip, zstd or no compression',
    )
  }

  /**
   * Decompresses a layer. Like podman and Docker, it detects the format from the content, because media types are often
   * wrong.
   */
  private async unpack(layer: ContentBlob): Promise<ContentBlob> {
    const path = this.store.pathOf(layer)
    const compression = await compressionOfFile(path)
    if (compression === undefined) return layer
    const bytes = (): AsyncIterable<Uint8Array> => decompress(path, compression)
    try {
      return { ...(await this.measure(bytes())), bytes }
    } catch (cause) {
      if (cause instanceof UnsupportedCompression)
        throw new FleetError(cause.code, `layer sha256:${layer.digest} is compressed with ${cause.how}`)
      if (cause instanceof FleetError) throw cause
      const problem = `layer sha256:${layer.digest} cannot be decompressed (${(cause as Error).message})`
      throw new FleetError('corrupt', `${problem}; build the image again`, { cause })
    }
  }

  private async measure(content: AsyncIterable<Uint8Array>): Promise<Omit<ContentBlob, 'bytes'>> {
    const { signal, onProgress, maxBytes = MAX_IMAGE_BYTES } = this.options
    const hash = createHash('sha256')
    let size = 0
    for await (const piece of content) {
      signal.throwIfAborted()
      size += piece.byteLength
      this.unpackedBytes += piece.byteLength
      if (this.unpackedBytes > maxBytes)
        throw new FleetError(
          'too-large',
          `the image's layers expand to over ${maxBytes} bytes; make the image smaller, or choose fewer platforms by adding ?platform=OS/ARCH to the source`,
        )
      hash.update(piece)
      onProgress?.(this.unpackedBytes)
    }
    return { digest: hash.digest('hex') as Digest, size }
  }
}
