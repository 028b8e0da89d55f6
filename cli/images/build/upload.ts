import {
  type Built,
  type ChunkRef,
  chunks,
  type Digest,
  encodeIndex,
  encodeManifest,
  FleetError,
  LIMITS,
  type Manifest,
  sha256,
  toDocument,
  UPLOAD_LIMITS,
} from '../../../protocol/index.ts'
import type { Context } from '../../context.ts'
import { createMeter } from '../../output/progress.ts'
import { Batches } from './batches.ts'
import { explainUnknownRoute } from './legacy/unsupported.ts'
import type { Measured, MeasuredPart } from './measure.ts'

type Local = Extract<Measured, { parts: unknown }>
/** Chunks that the daemon lacks, with their lengths. */
type Missing = Map<Digest, number>

const ignore = (): void => undefined
const totalOf = (missing: Missing): number => [...missing.values()].reduce((sum, length) => sum + length, 0)

/** How many bytes `upload` would send. */
export async function missingBytes({ client }: Context, measured: Measured): Promise<number> {
  if ('stored' in measured) return 0
  return totalOf(
    await findMissing(
      measured.parts.filter(part => !('storedIn' in part)),
      body => client.stream('POST /v1/uploads/missing', { body }, ignore).catch(explainUnknownRoute),
    ),
  )
}

/** Uploads an image to the daemon without signing it. Throws `conflict` if the content changed since `measure`. */
export async function upload(context: Context, measured: Measured, manifest: Manifest): Promise<Built> {
  const bytes = encodeBounded(manifest)
  const built = await ('stored' in measured
    ? reuse(context, measured.stored, toDocument(bytes))
    : send(context, measured, toDocument(bytes)))
  // Verify the digest that the daemon reports, because the caller will sign it.
  if (built.digest !== sha256(bytes))
    throw new FleetError(
      'corrupt',
      `the upload failed verification: the daemon at ${context.client.address} reported digest ${built.digest} for the uploaded image; expected ${sha256(bytes)}`,
    )
  return built
}

async function send(context: Context, measured: Local, manifest: string): Promise<Built> {
  const { client } = context
  const params = await client
    .call('POST /v1/uploads/open', { body: { chunks: measured.fields.chunks } })
    .catch(explainUnknownRoute)
  try {
    const missing = await findMissing(measured.parts, body =>
      client.stream('POST /v1/uploads/:id/index', { params, body }, ignore),
    )
    await fetchStored(context, measured, missing)
    await sendChunks(context, params.id, measured, missing)
    const meter = createMeter(context, 'verifying')
    const built = await client
      .stream('POST /v1/uploads/:id/commit', { params, body: { manifest } }, ({ done, total }) =>
        meter.update(done, total),
      )
      .finally(meter.clear)
    const early = measured.parts.reduce((sum, part) => sum + (('tree' in part && part.sentChunks) || 0), 0)
    // A chunk is counted twice if the daemon collected it in between.
    return { ...built, newChunks: Math.min(built.chunks, built.newChunks + early) }
  } catch (error) {
    // Ignore a failure to cancel, because the daemon expires abandoned uploads.
    await client.call('POST /v1/uploads/:id/cancel', { params }).catch(ignore)
    throw error
  }
}

function encodeBounded(manifest: Manifest): Uint8Array {
  const bytes = encodeManifest(manifest)
  if (bytes.byteLength > LIMITS.manifest)
    throw new FleetError(
      'too-large',
      `the manifest of ${manifest.name}:${manifest.version} has ${bytes.byteLength} bytes, but the limit is ` +
        `${LIMITS.manifest}; shorten its labels, provenance or run settings`,
    )
  return bytes
}

function reuse(context: Context, source: Digest, manifest: string): Promise<Built> {
  const meter = createMeter(context, 'fetching')
  return context.client
    .stream('POST /v1/uploads/reuse', { body: { source, manifest } }, ({ done, total }) => meter.update(done, total))
    .catch(explainUnknownRoute)
    .finally(meter.clear)
}

async function findMissing(
  parts: readonly MeasuredPart[],
  ask: (index: Uint8Array) => Promise<{ missing: readonly number[] }>,
): Promise<Missing> {
  const refs = parts.flatMap(part => part.refs)
  const missing: Missing = new Map()
  for (let at = 0; at < refs.length; at += UPLOAD_LIMITS.indexEntries) {
    const some = refs.slice(at, at + UPLOAD_LIMITS.indexEntries)
    for (const position of (await ask(encodeIndex(some))).missing) {
      const ref = some[position]
      if (ref !== undefined) missing.set(ref.digest, ref.length)
    }
  }
  return missing
}

/** Has the daemon fetch the `missing` chunks that other members have, and takes them off the list. */
async function fetchStored(context: Context, { parts }: Local, missing: Missing): Promise<void> {
  const sources = new Set<Digest>()
  for (const part of parts)
    if ('storedIn' in part) for (const { digest } of part.refs) if (missing.delete(digest)) sources.add(part.storedIn)
  const meter = createMeter(context, 'fetching')
  for (const source of sources)
    await context.client
      .stream('POST /v1/uploads/base', { body: { source, fetch: true } }, ({ done, total }) =>
        meter.update(done, total),
      )
      .finally(meter.clear)
}

async function sendChunks(context: Context, id: string, { parts }: Local, missing: Missing): Promise<void> {
  const meter = createMeter(context, 'uploading')
  const total = totalOf(missing)
  const batches = new Batches(
    body => context.client.stream('POST /v1/uploads/:id/chunks', { params: { id }, body }, ignore),
    sent => meter.update(sent, total),
  )
  try {
    let position = 0
    for (const part of parts) {
      if ('storedIn' in part || !part.refs.some(({ digest }) => missing.has(digest))) position += part.refs.length
      else
        for await (const [{ digest, length }, fill] of 'tree' in part ? rangesOf(part) : reread(part)) {
          context.signal.throwIfAborted()
          if (missing.delete(digest)) await batches.add(position, length, fill)
          await batches.keepAlive()
          position += 1
        }
    }
    await batches.finish()
  } catch (error) {
    // A chunk digest mismatch means that a file changed but kept its timestamps, which can happen with writes through
    // mmap(2). Drop the build cache, which is now stale.
    const trees = parts.filter(part => 'tree' in part)
    if (!(error instanceof FleetError && error.code === 'corrupt' && trees.length > 0)) throw error
    for (const { cache } of trees) await cache?.forget()
    throw sourceChanged()
  } finally {
    meter.clear()
  }
}

/** A chunk, and a function that writes its bytes. */
type ChunkSource = [ChunkRef, (into: Uint8Array) => void]

function* rangesOf({ refs, tree }: Extract<MeasuredPart, { tree: unknown }>): Generator<ChunkSource> {
  let end = 0
  for (const ref of refs) {
    const start = end
    end += ref.length
    yield [ref, into => tree.read(into, start)]
  }
}

/** Rereads a blob and yields its chunks. Throws `conflict` if they differ from the chunks that `measure` found. */
async function* reread({ refs, blob }: Extract<MeasuredPart, { blob: unknown }>): AsyncGenerator<ChunkSource> {
  let count = 0
  for await (const chunk of chunks(blob.bytes())) {
    const ref = refs[count++]
    if (ref?.digest !== sha256(chunk)) throw sourceChanged()
    yield [ref, into => into.set(chunk)]
  }
  if (count !== refs.length) throw sourceChanged()
}

const sourceChanged = (): FleetError =>
  new FleetError(
    'conflict',
    'the source changed while the image was being built; wait until nothing writes to it, then try again',
  )
