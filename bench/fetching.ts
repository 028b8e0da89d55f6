import { createClient } from '../cli/connection/client.ts'
import type { Daemon } from '../test/support/daemons.ts'

/** Milliseconds. */
const LONGEST = 900_000

export type Fetcher = (image: string) => Promise<unknown>

/**
 * Gives what has this daemon fetch an image, as `fleetctl image fetch` does. The start of that program, and the loading of the daemon's HTTP server
 * for its first question, are over by then: they are no part of a transfer, and other hosts would do them on processors of their own.
 */
export async function fetcherOf({ socket }: Daemon): Promise<Fetcher> {
  const client = () =>
    createClient({ endpoint: { address: `unix:${socket}` }, timeout: LONGEST, signal: AbortSignal.timeout(LONGEST) })
  await client().call('GET /v1/info')
  return ref => client().stream('POST /v1/images/:ref/fetch', { params: { ref } }, () => undefined)
}
