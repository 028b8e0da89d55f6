import { serve as serveHonestly } from '../../daemon/images/transfer/upload.ts'
import type { ImageStore } from '../../rollout/index.ts'

// What is exported here by name goes before what comes along with the rest.
export * from '../../daemon/images/transfer/upload.ts'

/** Takes the place of daemon/images/transfer/upload.ts in a daemon that flips a bit in one of a hundred chunks that it sends. */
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
