import { once } from 'node:events'
import type { ServerResponse } from 'node:http'
import { setTimeout as sleep } from 'node:timers/promises'
import type { PageRoute } from '../../protocol/api/page.ts'
import { type MembersChange, type StreamName, toFleetError, toProblem } from '../../protocol/index.ts'
import type { ApiClient } from '../connection/client.ts'

/** How long the headers wait for the first update, so that the page does not take a failing stream for an open one. */
const HEADERS_DELAY_MS = 1_000
const MEMBERS_POLL_MS = 10_000

/** Relays one of the daemon's streams as Server-Sent Events, until either side ends it. Never rejects. */
export async function forwardStream(
  client: ApiClient,
  name: PageRoute,
  input: object,
  response: ServerResponse,
): Promise<void> {
  const gone = new AbortController()
  const { signal } = gone
  response.once('close', () => gone.abort())
  response.setHeader('content-type', 'text/event-stream')
  const timer = setTimeout(() => response.flushHeaders(), HEADERS_DELAY_MS)
  const write = (event: string, data: unknown): boolean =>
    response.write(`event: ${event}\ndata: ${JSON.stringify(data)}\n\n`)
  const updates =
    name === 'GET /v1/members/watch' ? members(client, signal) : client.updates(name as StreamName, input, signal)
  try {
    for await (const update of updates) if (!write('update', update)) await once(response, 'drain', { signal })
  } catch (error) {
    if (!signal.aborted) write('problem', toProblem(toFleetError(error)))
  }
  clearTimeout(timer)
  response.end()
}

/** Watches the members. A deployer key may only list them, so for such a key the list is polled. */
async function* members(client: ApiClient, signal: AbortSignal): AsyncGenerator<MembersChange> {
  try {
    return yield* client.updates('GET /v1/members/watch', {}, signal)
  } catch (error) {
    if (toFleetError(error).code !== 'unauthorized') throw error
  }
  for (let known: MembersChange['gone'] = []; ; await sleep(MEMBERS_POLL_MS, undefined, { signal })) {
    const { members } = await client.call('GET /v1/members')
    const ids = new Set(members.map(({ id }) => id))
    yield { members, gone: known.filter(id => !ids.has(id)), more: false }
    known = [...ids]
  }
}
