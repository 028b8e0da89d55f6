import { serve as serveHonestly } from '../../daemon/images/transfer/upload.ts'
import type { ImageStore } from '../../rollout/index.ts'

// Re-export the real module. The named export `serve` below overrides the original.
export * from '../../daemon/images/transfer/upload.ts'

/** Replaces daemon/images/transfer/upload.ts, so that the daemon flips a bit in 1% of the chunks that it sends. */
export const serve: typeof serveHonestly = (channel, init) => {
  const readMany: ImageStore['readMany'] = async (refs, into) => {
    const chunks = await init.store.readMany(refs, into)
    for (const [at, { digest }] of refs.entries()) {
      if (Number.parseInt(digest.slice(0, 8), 16) % 100 !== 0) continue
      chunks[at]![0]! ^= 0x10
      process.stdout.write(`a bit is flipped in chunk ${digest}\n`)
    }
    return chunks
  }
  return serveHonestly(channel, { ...init, store: { ...init.store, readMany } })
}
