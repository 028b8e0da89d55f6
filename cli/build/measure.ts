import { createHash } from 'node:crypto'
import {
  type ChunkRef,
  chunks,
  type Digest,
  encodeIndex,
  FleetError,
  type Manifest,
  sha256,
} from '../../protocol/index.ts'
import type { Context } from '../context.ts'
import type { Content, ContentFields } from './content.ts'
import { createMeter } from './meter.ts'
import { isUnknownRoute } from './unsupported.ts'

/** A stream of bytes that is cut into chunks by itself: a tar, a file, or one blob of a container image. */
export interface MeasuredPart {
  readonly refs: readonly ChunkRef[]
  bytes(): AsyncIterable<Uint8Array>
}

/** Content whose chunks are known: either read on this machine, or that of an image in the fleet. */
export type Measured = { readonly fields: ContentFields } & (
  | { readonly parts: readonly MeasuredPart[] }
  | { readonly stored: Digest }
)

const sizeOf = (refs: readonly ChunkRef[]): number => refs.reduce((sum, { length }) => sum + length, 0)

/** Reads the content once and hashes its chunks. Needs no daemon. */
export async function measure(context: Context, content: Content): Promise<Measured> {
  const sources = content.kind === 'oci' ? content.blobs : [content]
  const meter = createMeter(context, 'reading')
  const parts: MeasuredPart[] = []
  let done = 0
  try {
    for (const source of sources) {
      const refs: ChunkRef[] = []
      const blob = 'digest' in source ? { digest: source.digest, hash: createHash('sha256') } : undefined
      for await (const chunk of chunks(source.bytes())) {
        context.signal.throwIfAborted()
        refs.push({ digest: sha256(chunk), length: chunk.byteLength })
        blob?.hash.update(chunk)
        done += chunk.byteLength
        meter.update(done, null)
      }
      if (blob !== undefined && blob.hash.digest('hex') !== blob.digest)
        throw new FleetError('corrupt', `blob sha256:${blob.digest} of the container image does not match its digest`)
      parts.push({ refs, bytes: () => source.bytes() })
    }
  } finally {
    meter.clear()
  }
  return { fields: fieldsOf(content, parts), parts }
}

function fieldsOf(content: Content, parts: readonly MeasuredPart[]): ContentFields {
  const refs = parts.flatMap(part => part.refs)
  const fields = { kind: content.kind, size: sizeOf(refs), chunks: refs.length, index: sha256(encodeIndex(refs)) }
  if (content.kind !== 'oci') return fields
  return { ...fields, blobs: content.blobs.map(({ digest }, at) => [digest, sizeOf(parts[at]!.refs)]) }
}

/** The content of an image that the fleet has already, such as one that was pushed to any member's registry. */
export async function measureStored(context: Context, reference: string): Promise<Measured> {
  const found = await findImage(context, reference)
  const { kind, size, chunks, index, blobs } = found.manifest
  return { fields: { kind, size, chunks, index, ...(blobs === undefined ? {} : { blobs }) }, stored: found.digest }
}

/** An image that is on the daemon, or was pushed to any member. A daemon without uploads finds only its own. */
export function findImage({ client }: Context, image: string): Promise<{ digest: Digest; manifest: Manifest }> {
  return client
    .stream('GET /v1/uploads/source', { query: { image } }, () => undefined)
    .catch(error => {
      if (!isUnknownRoute(error)) throw error
      return client.call('GET /v1/images/:ref', { params: { ref: image } })
    })
}
