import type { ApiHandlers } from '../../../../../daemon/api/http/index.ts'
import { toDocument } from '../../../../../protocol/index.ts'
import type { Ground } from './fake.ts'

/** Creates the fake API handlers for user events, queries and log monitoring. */
export const eventCalls = ({ fake, trip, listeners }: Ground) =>
  ({
    async 'POST /v1/events'({ body: { name, payload, coalesce } }) {
      trip()
      const { author, seq, ltime, cursor } = fake.deliver(name, payload, coalesce)
      return { author, seq, ltime, cursor }
    },
    async 'GET /v1/events'({ query: { since = 0, follow } }, update, signal) {
      trip()
      let at = since
      while (!signal.aborted) {
        const next = fake.events.find(event => event.cursor > at)
        if (next !== undefined) {
          at = next.cursor
          await update({ ...next, payload: toDocument(next.payload) })
          continue
        }
        if (!follow) return { cursor: at }
        await new Promise<void>(done => {
          const wake = (): void => {
            listeners.delete(wake)
            done()
          }
          listeners.add(wake)
          signal.addEventListener('abort', wake, { once: true })
        })
      }
      fake.aborted += 1
      return { cursor: at }
    },
    async 'POST /v1/queries'({ body: query }, answer) {
      trip()
      fake.asked.push(query)
      for (const each of fake.answers) void answer(each)
      const count = (type: string): number => fake.answers.filter(each => each.type === type).length
      return { acks: count('ack'), responses: count('response') }
    },
    async 'GET /v1/monitor'(_request, seen, signal) {
      trip()
      for (const each of fake.happened) void seen(each)
      await new Promise(done => signal.addEventListener('abort', done))
      fake.aborted += 1
      return undefined
    },
  }) satisfies Partial<ApiHandlers>
