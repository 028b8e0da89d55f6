import { createClient } from '../cli/connection/client.ts'
import type { Daemon } from '../test/support/daemons.ts'

/** The timeout of a fetch, in milliseconds. */
const LONGEST = 900_000

export type Fetcher = (image: string) => Promise<unknown>

/**
 * Returns a function that makes the daemon fetch an image, as `fleetctl image fetch` does. The function calls the API
 * directly, after a warm-up request, so that starting fleetctl and loading the daemon's HTTP server do not count as
 * transfer time. Both would also compete with the transfer for CPU, because all hosts share one machine.
 */
export async function fetcherOf({ socket }: Daemon): Promise<Fetcher> {
  const client = () =>
    createClient({ endpoint: { address: `unix:${socket}` }, timeout: LONGEST, signal: AbortSignal.timeout(LONGEST) })
  await client().call('GET /v1/info')
  return ref => client().stream('POST /v1/images/:ref/fetch', { params: { ref } }, () => undefined)
}
