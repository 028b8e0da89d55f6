// Sends a steady load to a URL from inside a network namespace, and never retries a request.
import { once } from 'node:events'
import { json } from 'node:stream/consumers'
import { spawnWithin } from './isolated-host.ts'

const CLIENT = `
const [url, perSecond] = process.argv.slice(1)
const { Agent, get } = require('node:https')
const agent = new Agent({ keepAlive: true, maxSockets: 100, rejectUnauthorized: false })
const lookup = (_name, _options, done) => done(null, [{ address: '127.0.0.1', family: 4 }])
const [answers, pending, began] = [{}, new Set(), performance.now()]
let [sent, slowestMs] = [0, 0]
const send = () => new Promise(resolve =>
  get(url, { agent, lookup }, async response => {
    const body = await require('node:stream/consumers').text(response).catch(() => 'cut off')
    resolve(response.statusCode === 200 ? body.trim() : 'status ' + response.statusCode)
  }).on('error', error => resolve(error.message)))
const timer = setInterval(() => {
  for (const due = (performance.now() - began) / 1000 * perSecond; sent < due; sent++) {
    const at = performance.now()
    const request = send().then(answer => {
      answers[answer] = (answers[answer] ?? 0) + 1
      slowestMs = Math.max(slowestMs, Math.round(performance.now() - at))
      pending.delete(request)
    })
    pending.add(request)
  }
}, 10)
process.stdin.resume().on('end', async () => {
  clearInterval(timer)
  await Promise.all(pending)
  process.stdout.write(JSON.stringify({ answers, slowestMs }), () => process.exit())
})`

export interface LoadResult {
  /** How often each body, status or error was seen. */
  readonly answers: Record<string, number>
  readonly slowestMs: number
}

/** Runs `work` while an HTTPS URL is requested on the host's loopback address. */
export async function underLoad(
  within: readonly string[],
  url: string,
  perSecond: number,
  work: () => Promise<unknown>,
): Promise<LoadResult> {
  const client = spawnWithin(within, process.execPath, '-e', CLIENT, url, `${perSecond}`)
  const result = json(client.stdout!) as Promise<LoadResult>
  await once(client, 'spawn')
  try {
    await work()
  } finally {
    client.stdin!.end()
  }
  return result
}
