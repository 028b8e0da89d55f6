import { stat } from 'node:fs/promises'
import { FleetError, toFleetError } from '../../protocol/errors.ts'
import type { ChunkRef, EarlierPacking, PublicKey } from '../../protocol/index.ts'
import { cutTree, readDirectory, readPlainFile, type Tree } from '../../protocol/tree/index.ts'

/** The maximum size of a chunk batch sent to the daemon. Chunks are batched because fsync dominates the cost. */
const BATCH_BYTES = 2 * 1024 * 1024
/** The maximum number of batches in flight: being collected, written or synced. */
const MAX_BATCHES = 3

interface Source {
  readonly path: string
  readonly kind: 'tree' | 'file'
  readonly fleetKeys?: ReadonlySet<PublicKey> | undefined
  readonly packing?: EarlierPacking
}

interface Daemon {
  /** Stores the image's next chunks, concatenated in `bytes`. The buffer is reused once the call resolves. */
  store(refs: readonly ChunkRef[], bytes: Uint8Array): Promise<void>
}

/** Reads a directory or file, and hands its chunks to the daemon in order. Returns the warnings. */
export async function run(source: Source, daemon: Daemon, signal: AbortSignal): Promise<readonly string[]> {
  const tree = await openSource(source, signal)
  /** Pending writes, oldest first. Each resolves to its buffer, for reuse. */
  const storing: Promise<Uint8Array>[] = []
  let batch = { refs: [] as ChunkRef[], memory: sharedMemory(), filled: 0 }
  const flush = (): void => {
    const { refs, memory, filled } = batch
    const stored = daemon.store(refs, memory.subarray(0, filled)).then(() => memory)
    stored.catch(() => undefined) // awaited below, so a failed write fails the build
    storing.push(stored)
  }
  try {
    for await (const { ref, bytes } of cutTree(tree, signal)) {
      if (batch.filled + ref.length > BATCH_BYTES) {
        flush()
        batch = { refs: [], memory: storing.length < MAX_BATCHES ? sharedMemory() : await storing.shift()!, filled: 0 }
      }
      batch.memory.set(bytes!, batch.filled)
      batch.refs.push(ref)
      batch.filled += ref.length
    }
    flush()
    await Promise.all(storing)
  } finally {
    await Promise.allSettled(storing)
  }
  return tree.warnings
}

const sharedMemory = (): Uint8Array => new Uint8Array(new SharedArrayBuffer(BATCH_BYTES))

async function openSource({ path, kind, fleetKeys, packing }: Source, signal: AbortSignal): Promise<Tree> {
  const info = await stat(path, { bigint: true }).catch((error: NodeJS.ErrnoException) => {
    const cause =
      error.code === 'ENOENT' ? "there is no such file or directory on the daemon's host" : toFleetError(error).message
    throw new FleetError('bad-input', `cannot build an image of ${path}: ${cause}`)
  })
  if (kind === 'tree' && !info.isDirectory())
    throw new FleetError('bad-input', `${path} is not a directory; use --kind file for a file`)
  if (kind === 'file' && !info.isFile())
    throw new FleetError('bad-input', `${path} is not a file; use --kind tree for a directory`)
  const rules = { isFleetKey: async (key: PublicKey) => fleetKeys?.has(key) === true, ...packing }
  return kind === 'tree' ? readDirectory(path, signal, rules) : readPlainFile(path, info, signal, rules)
}
