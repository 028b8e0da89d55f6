import type { Logger } from 'pino'
import type { Digest, Millis, NodeId, Random } from '../../../protocol/index.ts'
import type { ChunkReader, ChunkWriter, ImageCatalog, StoredImage } from '../../../rollout/index.ts'
import { timeLimit } from '../../base/time-limit.ts'
import type { Network } from '../../network/index.ts'
import type { Throttle } from '../transfer/throttle.ts'
import type { Traffic } from '../transfer/traffic.ts'

/** What the exchange of patches needs from the daemon. */
export interface PatchContext {
  readonly store: ChunkReader & ChunkWriter & ImageCatalog
  readonly network: Pick<Network, 'self' | 'links' | 'request' | 'serve'>
  readonly throttle: { readonly up: Throttle; readonly down: Throttle }
  readonly traffic: Traffic
  readonly providers: (image: Digest) => readonly NodeId[]
  readonly isSeed: (peer: NodeId, image: Digest) => boolean
  readonly isNear: (peer: NodeId) => boolean
  /** Whether a peer's fleetd version supports image patches. */
  readonly knowsPatches: (peer: NodeId) => boolean
  /** Announces a stored chunk to the peers that are downloading its image. */
  readonly offer: (image: StoredImage, index: number) => void
  readonly now: () => Millis
  readonly random: Random
  readonly log: Logger
}

/** Requests up to `bytes` from a rate limiter. Returns the amount granted within one second, which may be 0. */
export async function allowance(throttle: Throttle, peer: NodeId, bytes: number, signal: AbortSignal): Promise<number> {
  if (!throttle.limits(peer)) return bytes
  const limit = timeLimit(1_000, signal)
  let given = 0
  while (given < bytes && !limit.aborted) given += await throttle.take(peer, bytes - given, limit).catch(() => 0)
  return given
}
