import { Agent, type Dispatcher, EnvHttpProxyAgent, interceptors, request } from 'undici'
import { DUAL_STACK } from '../../connection/dual-stack.ts'
import { isLoopback } from '../../images/build/container/http.ts'
import { assertUsable, isExempt, proxyIn } from '../../images/build/container/proxy.ts'

const IDLE_TIMEOUT_MS = 30_000
const MAX_REDIRECTS = 5

/** Downloads a file into memory, through the user's proxy. The caller must verify it. Throws only the cause. */
export async function download(
  url: URL,
  maxBytes: number,
  env: NodeJS.ProcessEnv,
  signal: AbortSignal,
): Promise<Buffer> {
  const agent = agentFor(url, env)
  try {
    const dispatcher = agent.compose(interceptors.redirect({ maxRedirections: MAX_REDIRECTS }))
    const { statusCode, body } = await request(url, { dispatcher, signal, headers: { 'user-agent': 'fleetctl' } })
    // An unread body reports the end of the agent as an error.
    body.on('error', () => undefined)
    if (statusCode !== 200) throw new Error(`the server answered ${statusCode}`)
    return await readAll(body, maxBytes)
  } catch (error) {
    // The error for a name with several addresses has no message of its own.
    throw error instanceof AggregateError ? error.errors[0] : error
  } finally {
    await agent.destroy()
  }
}

function agentFor(url: URL, env: NodeJS.ProcessEnv): Dispatcher {
  const connect = { ...DUAL_STACK, timeout: IDLE_TIMEOUT_MS }
  const options = { connect, headersTimeout: IDLE_TIMEOUT_MS, bodyTimeout: IDLE_TIMEOUT_MS }
  const proxy = proxyIn(env)
  if (proxy === undefined || isLoopback(url) || isExempt(url, proxy)) return new Agent(options)
  assertUsable(proxy)
  return new EnvHttpProxyAgent({ ...options, httpProxy: proxy.url, httpsProxy: proxy.url, noProxy: proxy.noProxy })
}

async function readAll(body: AsyncIterable<Buffer>, maxBytes: number): Promise<Buffer> {
  const pieces: Buffer[] = []
  let size = 0
  try {
    for await (const piece of body) {
      size += piece.byteLength
      if (size > maxBytes) break
      pieces.push(piece)
    }
  } catch (cause) {
    throw new Error(`the download stopped after ${size} bytes (${(cause as Error).message})`, { cause })
  }
  if (size > maxBytes) throw new Error(`the file exceeds ${maxBytes} bytes`)
  return Buffer.concat(pieces)
}
