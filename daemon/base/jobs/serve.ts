import { parentPort, workerData } from 'node:worker_threads'
import { type FromJob, type Job, type JobStart, type Outcome, outcomeOf, type ToJob, unwrap } from './messages.ts'

/** The main function of a job's thread. */
export async function serve(job: Job): Promise<void> {
  const port = parentPort!
  const { input, calls } = workerData as JobStart
  const waiting = new Map<number, (outcome: Outcome) => void>()
  let nextId = 0
  port.on('message', ({ id, outcome }: ToJob) => {
    waiting.get(id)?.(outcome)
    waiting.delete(id)
  })
  const proxyOf =
    (name: string) =>
    (...args: unknown[]): Promise<unknown> =>
      new Promise<Outcome>(resolve => {
        const id = nextId++
        waiting.set(id, resolve)
        port.postMessage({ type: 'call', id, name, args } satisfies FromJob)
      }).then(unwrap)
  const daemon = Object.fromEntries(calls.map(name => [name, proxyOf(name)]))
  const outcome = await outcomeOf(() => job(input, daemon, new AbortController().signal))
  port.postMessage({ type: 'end', outcome } satisfies FromJob)
}
