import { assertNotReserved, toDocument } from '../../../protocol/index.ts'
import type { Events } from '../../cluster/events/index.ts'
import type { ServerDeps } from '../deps.ts'
import type { ApiHandlers } from '../http/index.ts'
import { memberFinder } from './member-finder.ts'

/** Routes for user events and queries. */
export function eventHandlers({ cluster }: ServerDeps) {
  const { nameOf } = memberFinder(cluster)
  const events = (): Events => {
    cluster.trust.demand()
    return cluster.events()!
  }
  return {
    async 'POST /v1/events'({ body }) {
      assertNotReserved(body.name)
      const { author, seq, ltime, cursor } = await events().fire(body)
      return { author, seq, ltime, cursor }
    },
    async 'GET /v1/events'({ query: { since, follow } }, update, signal) {
      let cursor = since ?? 0
      for await (const event of events().since(since, { follow }, signal)) {
        await update({ ...event, authorName: nameOf(event.author), payload: toDocument(event.payload) })
        cursor = event.cursor
      }
      return { cursor }
    },
    'POST /v1/queries': ({ body }, update, signal) =>
      cluster.queries.ask(body, answer => void update({ ...answer, payload: toDocument(answer.payload) }), signal),
  } satisfies Partial<ApiHandlers>
}
