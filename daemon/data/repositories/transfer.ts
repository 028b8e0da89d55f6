// Passes repositories' files between hosts. They are encrypted, so any member may ask for them.
import { createHash } from 'node:crypto'
import { type FileHandle, mkdir, open, rename, rm } from 'node:fs/promises'
import { dirname, join } from 'node:path'
import { type Digest, FleetError, type NodeId } from '../../../protocol/index.ts'
import { HEADROOM } from '../../../rollout/index.ts'
import { diskError, syncDirectory, unlessMissing } from '../../base/state/index.ts'
import { withDeadline } from '../../base/time-limit.ts'
import type { Throttles } from '../../images/index.ts'
import type { Channel } from '../../network/index.ts'
import type { DataContext } from '../context.ts'
import { assertRoom, roomAt } from '../room.ts'
import { hashInto, MAX_LIST_BYTES, pathIn, type RepositoryFile, sizeOf } from './files.ts'
import type { Repository } from './repository.ts'
import type { RepositoryStore } from './store.ts'
import { FILE_HEADER, FILE_REQUEST, FILES_SERVICE, REQUEST_TIMEOUT_MS } from './wire.ts'

const PIECE_BYTES = 256 * 1024
const SILENCE_MS = 60_000
const MAX_CHANNELS_PER_PEER = 4

type Wanted = RepositoryFile | { readonly kind: 'list'; readonly digest: Digest; readonly size?: undefined }

const pathOf = (repository: Repository, { kind, digest }: Pick<Wanted, 'kind' | 'digest'>): string =>
  kind === 'list' ? repository.listPath(digest) : pathIn(repository.root, { kind, digest })

/** Waits until the bandwidth limits have allowed all the bytes. */
export async function pace(throttle: Throttles['up'], peer: NodeId, bytes: number, signal: AbortSignal): Promise<void> {
  for (let left = bytes; left > 0;) left -= await throttle.take(peer, left, signal)
}

/** Returns a function that gives a channel's next frame. It closes the channel if the peer stays silent. */
function framesOf(channel: Channel): () => Promise<Uint8Array> {
  const frames = channel.frames[Symbol.asyncIterator]()
  return async () => {
    let heard = channel.receivedBytes
    const watch = setInterval(() => {
      if (heard === channel.receivedBytes) channel.close({ discard: true })
      heard = channel.receivedBytes
    }, SILENCE_MS)
    const { done, value } = await frames.next().finally(() => clearInterval(watch))
    if (done) throw new FleetError('unavailable', 'the connection was lost')
    return value
  }
}

export function serveFiles({ network, throttles, signal }: DataContext, store: RepositoryStore): void {
  const peers: NodeId[] = []
  async function send(channel: Channel, file: FileHandle, offset: number): Promise<void> {
    const { size } = await file.stat()
    await channel.send(FILE_HEADER.encode({ size }))
    for (let at = offset; at < size;) {
      const length = await throttles.up.take(channel.peer, Math.min(PIECE_BYTES, size - at), signal)
      const { buffer, bytesRead } = await file.read(channel.memory.take(HEADROOM + length), HEADROOM, length, at)
      if (bytesRead < length) throw new FleetError('corrupt', 'the file has shrunk')
      await channel.send(buffer.subarray(HEADROOM, HEADROOM + length), HEADROOM)
      at += length
    }
  }
  async function serve(channel: Channel): Promise<never> {
    for (const next = framesOf(channel); ;) {
      const { offset, ...request } = FILE_REQUEST.decode(await next())
      const repository = store.get(request.repository)
      const file = repository && (await unlessMissing(open(pathOf(repository, request))))
      if (file === undefined) await channel.send(FILE_HEADER.encode({ size: null }))
      else await send(channel, file, offset).finally(() => file.close())
    }
  }
  network.acceptChannels(FILES_SERVICE, channel => {
    if (peers.filter(peer => peer === channel.peer).length >= MAX_CHANNELS_PER_PEER) return channel.close()
    peers.push(channel.peer)
    serve(channel).catch(() => {
      channel.close()
      peers.splice(peers.indexOf(channel.peer), 1)
    })
  })
}

export interface Download {
  readonly repository: Repository
  /** The hosts to ask, in this order. */
  readonly from: readonly NodeId[]
  readonly signal: AbortSignal
  onProgress?(bytes: number, totalBytes: number): void
}

/** Resumes what an earlier attempt has left. Returns false if the peer lacks the file, or has a damaged one. */
async function receive(
  context: DataContext,
  { repository, signal }: Download,
  { channel, next, onBytes }: { channel: Channel; next(): Promise<Uint8Array>; onBytes(bytes: number): void },
  wanted: Wanted,
): Promise<boolean> {
  const partial = join(await repository.scratch(), wanted.digest)
  const [file, hash] = [await open(partial, 'a+', 0o600), createHash('sha256')]
  let isWhole = false
  try {
    let offset = await hashInto(hash, file, signal)
    await channel.send(
      FILE_REQUEST.encode({ repository: repository.id, kind: wanted.kind, digest: wanted.digest, offset }),
    )
    const { size } = FILE_HEADER.decode(await next())
    if (size !== null && size > (wanted.size ?? MAX_LIST_BYTES))
      throw new FleetError('corrupt', 'its file is too large')
    while (size !== null && offset < size) {
      const frame = await next()
      offset += frame.length
      if (offset > size || frame.length === 0) throw new FleetError('corrupt', 'it sent a malformed file')
      await pace(context.throttles.down, channel.peer, frame.length, signal)
      hash.update(frame)
      await file.appendFile(frame)
      onBytes(frame.length)
      channel.memory.giveBack(frame)
    }
    isWhole = hash.digest('hex') === wanted.digest && offset === (wanted.size ?? offset)
    if (isWhole) await file.datasync()
  } finally {
    await file.close()
  }
  if (!isWhole) return rm(partial).then(() => false)
  await mkdir(dirname(pathOf(repository, wanted)), { recursive: true, mode: 0o700 })
  await rename(partial, pathOf(repository, wanted))
  return true
}

/**
 * Fetches files, and verifies each. Throws `corrupt` if every host answered and none had one of them, and otherwise
 * `unavailable` or `no-space`. Call it in the repository's turn.
 */
export async function download(context: DataContext, how: Download, files: readonly Wanted[]): Promise<void> {
  const { repository, signal } = how
  const totalBytes = sizeOf(files.filter(file => file.kind !== 'list'))
  const left = new Set(files)
  let [bytes, failure] = [0, '']
  const onBytes = (more: number): void => {
    bytes += more
    how.onProgress?.(Math.min(bytes, totalBytes), totalBytes)
  }
  // A copy must leave room for the snapshots of this host's own apps too.
  const margin = (await roomAt(context, repository.path)).reserveBytes
  if (left.size > 0) await assertRoom(context, repository.path, totalBytes + margin)
  for (const peer of how.from) {
    if (left.size === 0) break
    let channel: Channel | undefined
    const close = (): void => channel?.close({ discard: true })
    signal.addEventListener('abort', close)
    try {
      channel = await withDeadline(signal, REQUEST_TIMEOUT_MS, limit =>
        context.network.openChannel(peer, FILES_SERVICE, { signal: limit }),
      )
      const link = { channel, next: framesOf(channel), onBytes }
      for (const file of left) {
        await assertRoom(context, repository.path, file.size ?? 0)
        if (await receive(context, how, link, file)) left.delete(file)
      }
    } catch (error) {
      signal.throwIfAborted()
      const { code, message } = error instanceof FleetError ? error : diskError(error, repository.path)
      if (code === 'no-space') throw new FleetError(code, message)
      failure = `${context.node.directory.find(peer)?.name ?? peer}: ${message}`
    } finally {
      signal.removeEventListener('abort', close)
      close()
    }
  }
  const arrived = files.filter(file => !left.has(file)).map(file => dirname(pathOf(repository, file)))
  for (const directory of new Set(arrived.flatMap(each => [each, dirname(each)]))) await syncDirectory(directory)
  if (left.size === 0) return
  if (failure !== '') throw new FleetError('unavailable', `cannot fetch the snapshots from ${failure}`)
  throw new FleetError(
    'corrupt',
    `${left.size} of the snapshots' files are damaged or missing on every host that answered`,
  )
}
