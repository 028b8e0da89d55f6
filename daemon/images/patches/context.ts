import type { NodeId } from '../../../protocol/index.ts'
import type { StoredImage } from '../../../rollout/index.ts'
import { timeLimit } from '../../base/time-limit.ts'
import type { Network } from '../../network/index.ts'
import type { Throttle } from '../transfer/throttle.ts'
import type { Traffic } from '../transfer/traffic.ts'
import type { ImageProviders, ImagesInit } from '../types.ts'

/** What the exchange of patches needs from the daemon. */
export interface PatchContext
  extends Pick<ImagesInit, 'store' | 'throttle' | 'now' | 'random' | 'log'>,
    Omit<ImageProviders, 'isRemote' | 'groupSize'> {
  readonly network: Pick<Network, 'self' | 'links' | 'request' | 'serve'>
  readonly traffic: Traffic
  /** Announces a stored chunk to the peers that are downloading its image. */
  readonly offer: (image: StoredImage, index: number) => void
}

/** Requests up to `bytes` from a rate limiter. Returns the amount granted within one second, which may be 0. */
export async function allowance(throttle: Throttle, peer: NodeId, bytes: number, signal: AbortSignal): Promise<number> {
  if (!throttle.limits(peer)) return bytes
  const limit = timeLimit(1_000, signal)
  let given = 0
  while (given < bytes && !limit.aborted) given += await throttle.take(peer, bytes - given, limit).catch(() => 0)
  return given
}
