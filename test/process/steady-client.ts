import { Agent, get } from 'node:http'

/** The results of a client's requests. */
export interface Served {
  readonly requests: number
  /** Requests per second. */
  readonly rate: number
  /** The number of requests that failed on one host and succeeded on the next. */
  readonly retried: number
  /** The requests that failed on both attempts, and so would be visible to a user. */
  readonly failed: readonly string[]
}

/**
 * A client that sends requests round-robin at a fixed rate, without waiting for responses. Retries each failed request
 * once on the next host. Uses the fixed list `ports` instead of service discovery.
 */
export function steadyClient(
  ports: readonly number[],
  { aSecond }: { aSecond: number },
): { end(): Promise<Served>; made(): number } {
  const agent = new Agent({ keepAlive: false })
  const began = performance.now()
  const failed: string[] = []
  const open = new Set<Promise<void>>()
  let requests = 0
  let retried = 0

  const ask = (port: number): Promise<void> =>
    new Promise((done, fail) => {
      const asked = get({ host: '127.0.0.1', port, agent, timeout: 2_000 }, answer => {
        answer.resume()
        answer.once('error', fail)
        answer.once('end', () => (answer.statusCode === 200 ? done() : fail(new Error(`status ${answer.statusCode}`))))
      })
      asked.once('timeout', () => asked.destroy(new Error('no answer within 2 s')))
      asked.once('error', fail)
    })
  const one = async (turn: number): Promise<void> => {
    const at = (offset: number): number => ports[(turn + offset) % ports.length]!
    try {
      return await ask(at(0))
    } catch {
      retried += 1
    }
    await ask(at(1)).catch(error => failed.push(`request ${turn} of ports ${at(0)} and ${at(1)}: ${error.message}`))
  }
  // Timers can fire late, so keep up the rate by sending every request that is due.
  const timer = setInterval(() => {
    const owed = ((performance.now() - began) / 1000) * aSecond
    for (; requests < owed; requests++) {
      const mine = one(requests).finally(() => open.delete(mine))
      open.add(mine)
    }
  }, 5)

  return {
    made: () => requests,
    async end() {
      clearInterval(timer)
      const rate = requests / ((performance.now() - began) / 1000)
      await Promise.all(open)
      agent.destroy()
      return { requests, rate, retried, failed }
    },
  }
}
