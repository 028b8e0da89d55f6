import type { Digest, Manifest } from '../../../protocol/index.ts'
import type { Tree } from '../../../protocol/tree/index.ts'

/** One object of a container image: its manifest, its configuration or a layer. */
export interface ContentBlob {
  readonly digest: Digest
  readonly size: number
  /** Streams the blob's content. May be called more than once. */
  bytes(): AsyncIterable<Uint8Array>
}

/** The source content of an image, as read on the user's machine. */
export type Content = {
  /**
   * Warnings about files that are omitted or handled in a way that may surprise the user. The list is complete only
   * after the content has been read once.
   */
  readonly warnings: readonly string[]
  /** Removes temporary files. */
  close(): Promise<void>
} & (
  | (Tree & {
      readonly kind: 'tree' | 'file'
      /** The source path, which is the key of this content in the build cache. */
      readonly location?: string | undefined
    })
  | {
      readonly kind: 'oci'
      /** The image manifest or index first, then every object that it refers to, each once. */
      readonly blobs: readonly ContentBlob[]
    }
)

/** The manifest fields that are computed from the image's content. */
export type ContentFields = Pick<Manifest, 'kind' | 'size' | 'chunks' | 'index' | 'blobs'>
