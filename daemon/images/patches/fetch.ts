import { type NodeId, toFleetError } from '../../../protocol/index.ts'
import {
  applyImagePatch,
  decodeWindow,
  invalidPatch,
  type PatchWindow,
  type StoredImage,
  toRuns,
} from '../../../rollout/index.ts'
import { timeLimit } from '../../base/time-limit.ts'
import { linkedFirst } from '../transfer/neighbours.ts'
import { type CachedPatch, MAX_PATCH_BYTES, type PatchCache } from './cache.ts'
import type { PatchContext } from './context.ts'
import { basesFor, bytesNotIn, isWorthPatching } from './policy.ts'
import { createWindowReader } from './window-reader.ts'
import { OPEN, patchId } from './wire.ts'

const OPEN_TIMEOUT_MS = 3_000
/**
 * The maximum number of peers to ask for a patch, not counting one extra peer that has the whole image. A peer may
 * redirect this node to others that asked for the patch earlier; at most this many of those are tried.
 */
const MAX_ASKED = 2
/**
 * A patch's window may cover both missing and already stored chunks. Such a window is fetched only if its missing
 * chunks add up to at least this many times the window's size.
 */
const MIN_GAIN = 8

/** A peer that has agreed to send a patch. */
interface Source {
  readonly peer: NodeId
  readonly base: StoredImage
  readonly relays: readonly NodeId[]
}

export interface PatchFetch {
  readonly image: StoredImage
  readonly signal: AbortSignal
  /** Called when more chunks are on disk. */
  onStored(): void
}

/** Tries to fetch an image as a patch from a peer, and stores any chunks that result. Never rejects. */
export async function fetchPatch(context: PatchContext, cache: PatchCache, fetch: PatchFetch): Promise<void> {
  const { image, signal } = fetch
  let isFirst = true
  const failed = (error: unknown, peer?: NodeId): void => {
    const { code, message } = toFleetError(error)
    if (signal.aborted) return
    context.log[code === 'not-found' ? 'debug' : 'warn'](
      { peer, image: image.digest, reason: message },
      `failed to fetch image ${image.manifest.name}:${image.manifest.version} as a patch: ${message}`,
    )
  }
  try {
    for await (const source of sourcesOf(context, fetch)) {
      // Cache the patch for other peers only if it comes from the first peer tried. A peer tried later may itself be
      // fetching the patch from this host.
      const copy = isFirst ? cache.begin(patchId(image.digest, source.base.digest), image.digest) : undefined
      isFirst = false
      try {
        await receive(context, fetch, source, copy)
        return copy?.finish()
      } catch (error) {
        copy?.drop()
        failed(error, source.peer)
        if (signal.aborted || toFleetError(error).code === 'no-space') return
      }
    }
  } catch (error) {
    failed(error)
  }
}

/**
 * Yields the peers that agree to send a patch, starting with this zone. If a provider names peers that can relay its
 * patch, those peers are yielded before the provider.
 */
async function* sourcesOf(context: PatchContext, { image, signal }: PatchFetch): AsyncGenerator<Source> {
  const { store, network, isNear } = context
  const missingBytes = bytesNotIn(
    image.index.filter(({ digest }) => !store.has(digest)),
    [],
  )
  const isScarce = (peer: NodeId): boolean => !isNear(peer) || context.throttle.down.limits(peer)
  const peers = providersToAsk(context, image).filter(peer => isWorthPatching(missingBytes, isScarce(peer)))
  const bases = peers.length === 0 ? [] : await basesFor(store, image, missingBytes)
  if (bases.length === 0) return

  const open = async (peer: NodeId, offered: readonly StoredImage[]): Promise<Source | undefined> => {
    const request = { image: image.digest, bases: offered.map(({ digest }) => digest), scarce: isScarce(peer) }
    try {
      const answer = await OPEN.call(network, peer, request, timeLimit(OPEN_TIMEOUT_MS, signal))
      const base = offered.find(({ digest }) => digest === answer.base)
      return base && { peer, base, relays: answer.relays }
    } catch (error) {
      context.log.debug(
        { peer, image: image.digest, reason: toFleetError(error).message },
        'could not get an image patch from a peer',
      )
      return undefined
    }
  }
  for (const peer of peers) {
    const source = await open(peer, bases)
    if (source === undefined) continue
    const relays = source.relays.filter(relay => relay !== network.self && isNear(relay))
    for (const relay of relays.slice(0, MAX_ASKED)) {
      const relayed = await open(relay, [source.base])
      if (relayed !== undefined) yield relayed
    }
    yield source
  }
}

/**
 * Picks the peers to ask for a patch: a few providers, which may have cached the patch even if they are still
 * downloading, and one peer that has the complete image and can compute the patch.
 */
function providersToAsk(context: PatchContext, { digest }: StoredImage): NodeId[] {
  const able = context.providers(digest).filter(peer => peer !== context.network.self && context.knowsPatches(peer))
  const all = linkedFirst(context, able).sort((a, b) => Number(context.isNear(b)) - Number(context.isNear(a)))
  const seed = all.filter(peer => context.isSeed(peer, digest)).slice(0, 1)
  return [...new Set([...all.slice(0, MAX_ASKED), ...seed])]
}

/**
 * Downloads and applies the parts (windows) of a patch that contain missing chunks. Appends each window to the cached
 * patch `copy` once its chunks are verified.
 */
async function receive(
  context: PatchContext,
  { image, signal, onStored }: PatchFetch,
  { peer, base }: Source,
  copy: CachedPatch | undefined,
): Promise<void> {
  const { store } = context
  const reader = createWindowReader(context, { peer, image: image.digest, base: base.digest }, signal)
  let encoded: Uint8Array = new Uint8Array()

  async function* windows(): AsyncGenerator<PatchWindow> {
    for (let at = 0, bytes = 0, last = -1; ; at++) {
      const window = await reader.describe(at)
      if (window === undefined) return
      bytes += window.size
      // Require ascending chunk positions, so that a peer cannot send an endless patch.
      if (!(window.targets[0]! > last) || window.targets.at(-1)! >= image.index.length || bytes > MAX_PATCH_BYTES)
        throw invalidPatch('its segments are out of order, refer to chunks outside the image, or exceed the size limit')
      last = window.targets.at(-1)!
      const missing = window.targets.map(target => image.index[target]!).filter(({ digest }) => !store.has(digest))
      if (missing.length < window.targets.length && window.size * MIN_GAIN > bytesNotIn(missing, [])) {
        copy?.drop()
        continue
      }
      encoded = await reader.read(at, window.size)
      yield decodeWindow(encoded)
    }
  }
  await applyImagePatch(store, { image: image.index, base: base.index }, windows(), {
    signal,
    async keep(chunks, positions) {
      copy?.append({ targets: toRuns(positions), encoded })
      await store.put(...chunks)
      for (const at of positions) context.offer(image, at)
      onStored()
    },
  })
}
