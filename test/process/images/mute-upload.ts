import { serve as serveHonestly } from '../../../daemon/images/transfer/upload.ts'
import { decodeMessage } from '../../../daemon/images/transfer/wire.ts'

// Re-export the real module. The named exports below override the originals.
export * from '../../../daemon/images/transfer/upload.ts'

/** Replaces daemon/images/transfer/upload.ts, so that the daemon accepts chunk requests but never answers. */
export const serve: typeof serveHonestly = (channel, init) => {
  async function* withoutRequests(): AsyncGenerator<Uint8Array> {
    for await (const frame of channel.frames) if (decodeMessage(frame).type !== 'request') yield frame
  }
  return serveHonestly({ ...channel, frames: withoutRequests() }, init)
}
