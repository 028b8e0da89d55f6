import http from 'node:http'

export interface Tally {
  requests: number
  /** The number of requests that failed on the first attempt. */
  firstFailures: number
  /** The number of requests whose retries also failed. A user would have seen these errors. */
  failed: number
  /** The largest number of hosts that were unhealthy in the same poll. */
  maxDown: number
  /** The number of responses with each body, such as `v1`. */
  readonly answers: Map<string, number>
}

/** Sends one GET request. Resolves with the body if the status is 200, and rejects otherwise. */
function get(port: number, timeoutMs = 2_000): Promise<string> {
  return new Promise((done, fail) => {
    const request = http.get({ host: '127.0.0.1', port, path: '/', agent: false, timeout: timeoutMs }, response => {
      let body = ''
      response.setEncoding('utf8')
      response.on('data', chunk => {
        body += chunk
      })
      response.on('end', () =>
        response.statusCode === 200 ? done(body.trim()) : fail(new Error(`status ${response.statusCode}`)),
      )
      response.on('error', fail)
    })
    request.on('timeout', () => request.destroy(new Error('timeout')))
    request.on('error', fail)
  })
}

/** Fetches each host's response body. Retries once, as a load balancer would. */
export const answersOf = (ports: readonly number[]): Promise<string[]> =>
  Promise.all(ports.map(port => get(port).catch(() => get(port))))

/**
 * Sends requests round-robin, like a load balancer. A failed request is retried in parallel on the next `mayBeDown`
 * hosts, since at least one of them should be up. Also polls every host to count how many are down simultaneously.
 */
export function startClient(
  ports: readonly number[],
  mayBeDown: number,
): {
  readonly tally: Tally
  reset(): Tally
  stop(): Promise<void>
} {
  const tally: Tally = { requests: 0, firstFailures: 0, failed: 0, maxDown: 0, answers: new Map() }
  let going = true

  const ask = async (turn: number): Promise<void> => {
    tally.requests += 1
    try {
      count(await get(ports[turn % ports.length]!))
    } catch {
      tally.firstFailures += 1
      const others = Array.from({ length: mayBeDown }, (_, at) => ports[(turn + 1 + at) % ports.length]!)
      try {
        count(await Promise.any(others.map(port => get(port))))
      } catch {
        tally.failed += 1
      }
    }
  }
  const count = (body: string): void => void tally.answers.set(body, (tally.answers.get(body) ?? 0) + 1)

  const asking = (async () => {
    for (let turn = 0; going; turn++) {
      await ask(turn)
      await pause(5)
    }
  })()
  const looking = (async () => {
    while (going) {
      const down = await look(ports)
      tally.maxDown = Math.max(tally.maxDown, down.length)
      await pause(20)
    }
  })()

  return {
    tally,
    reset() {
      const before = { ...tally, answers: new Map(tally.answers) }
      Object.assign(tally, { requests: 0, firstFailures: 0, failed: 0, maxDown: 0 })
      tally.answers.clear()
      return before
    },
    async stop() {
      going = false
      await Promise.all([asking, looking])
    },
  }
}

/** The indexes of the hosts that are currently unhealthy. */
async function look(ports: readonly number[]): Promise<number[]> {
  const answers = await Promise.allSettled(ports.map(port => get(port)))
  return answers.flatMap((answer, index) => (answer.status === 'rejected' ? [index] : []))
}

const pause = (ms: number): Promise<void> => new Promise(resolve => setTimeout(resolve, ms))
