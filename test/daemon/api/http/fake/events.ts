import type { Ground } from './fake.ts'
import type { FleetService } from './service.ts'

/** Events, queries and the log. */
export const eventCalls = ({ fake, trip, listeners }: Ground) =>
  ({
    async fireEvent({ name, payload, coalesce }) {
      trip()
      const { author, seq, ltime, cursor } = fake.deliver(name, payload, coalesce)
      return { author, seq, ltime, cursor }
    },
    async *events({ since = 0, follow }, signal) {
      trip()
      let at = since
      while (!signal.aborted) {
        const next = fake.events.find(event => event.cursor > at)
        if (next !== undefined) {
          at = next.cursor
          yield next
          continue
        }
        if (!follow) return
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
    },
    async query(query, answer) {
      trip()
      fake.asked.push(query)
      for (const each of fake.answers) answer(each)
      const count = (type: string): number => fake.answers.filter(each => each.type === type).length
      return { acks: count('ack'), responses: count('response') }
    },
    async monitor(_level, seen, signal) {
      trip()
      for (const each of fake.happened) seen(each)
      await new Promise(done => signal.addEventListener('abort', done))
      fake.aborted += 1
    },
  }) satisfies Partial<FleetService>
