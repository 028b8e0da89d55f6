import type { Digest, Manifest } from '../../../protocol/index.ts'
import type { Tree } from '../../../protocol/tree/index.ts'

/** One object of a container image: its manifest, its configuration or a layer. */
export interface ContentBlob {
  readonly digest: Digest
  readonly size: number
  /** May be called more than once. */
  bytes(): AsyncIterable<Uint8Array>
}

/** What an image is built from, read on the caller's machine. */
export type Content = {
  /** What the image cannot keep or will not do as the caller may expect. Complete after the content was read once. */
  readonly warnings: readonly string[]
  /** Removes temporary files. */
  close(): Promise<void>
} & (
  | (Tree & {
      readonly kind: 'tree' | 'file'
      /** The path under which the build cache remembers its chunks. */
      readonly location?: string | undefined
    })
  | {
      readonly kind: 'oci'
      /** The image manifest or index first, then every object that it refers to, each once. */
      readonly blobs: readonly ContentBlob[]
    }
)

/** The fields of a manifest that follow from its content. */
export type ContentFields = Pick<Manifest, 'kind' | 'size' | 'chunks' | 'index' | 'blobs'>
