import { once } from 'node:events'
import type { ServerResponse } from 'node:http'
import type { Logger } from 'pino'
import { toFleetError } from '../../../protocol/index.ts'
import type { Download } from './handlers.ts'

/**
 * Streams a download with backpressure. Never rejects. Once the headers are sent, an error can no longer be reported,
 * so the connection is closed and the client sees a truncated body.
 */
export async function sendDownload(
  response: ServerResponse,
  download: Download,
  signal: AbortSignal,
  log: Logger,
): Promise<void> {
  response.writeHead(200, {
    'content-type': 'application/octet-stream',
    ...(download.size !== undefined && { 'content-length': download.size }),
    'content-disposition': `attachment; filename="${download.name}"`,
    'cache-control': 'no-store',
  })
  try {
    await download.send(async bytes => {
      signal.throwIfAborted()
      if (!response.write(bytes)) await once(response, 'drain', { signal })
    }, signal)
    response.end()
  } catch (error) {
    if (!signal.aborted) log.error({ err: toFleetError(error) }, `failed to send ${download.name} to an API client`)
    response.destroy()
  }
}
