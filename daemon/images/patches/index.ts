// Transfers a new version of an image as a patch, before the swarm fetches whatever is still missing. A patch is only a
// shortcut: its chunks are verified like any others, and no failure here fails a download.

import { createPatchCache } from './cache.ts'
import type { PatchContext } from './context.ts'
import { fetchPatch, type PatchFetch } from './fetch.ts'
import { servePatches } from './serve.ts'

export interface Patches {
  /** Tries to fetch an image as a patch from a peer, and stores any chunks that result. Never rejects. */
  fetch(fetch: PatchFetch): Promise<void>
  stop(): Promise<void>
}

/** Creates the patch fetcher, and starts serving patches to peers. */
export function createPatches(context: PatchContext): Patches {
  const cache = createPatchCache()
  const stopping = new AbortController()
  const jobsSettled = servePatches(context, cache, stopping.signal)
  return {
    fetch: fetch => fetchPatch(context, cache, fetch),
    async stop() {
      stopping.abort()
      cache.clear()
      await jobsSettled()
    },
  }
}
