// Mock receivers on loopback. Each enforces the limits that its service documents, and answers with that service's errors.
import { once } from 'node:events'
import { createServer, type IncomingHttpHeaders } from 'node:http'
import type { AddressInfo } from 'node:net'
import { buffer } from 'node:stream/consumers'
import { Webhook } from 'standardwebhooks'
import type { NotifyFormat } from '../../../protocol/index.ts'

export interface Answer {
  readonly status: number
  readonly body?: string | object
  readonly headers?: Record<string, string>
}

export interface Received {
  readonly at: number
  readonly headers: IncomingHttpHeaders
  readonly raw: string
  /** What a person would read. */
  readonly text: string
  /** Whom the service would have notified by a mention in the text. */
  readonly mentions: readonly string[]
}

interface Asked {
  readonly url: URL
  readonly headers: IncomingHttpHeaders
  readonly raw: string
  /** The times of the messages that were accepted before. */
  readonly earlier: readonly number[]
  readonly signingSecret: string
}

type Verdict = Answer & Partial<Pick<Received, 'text' | 'mentions'>>

const within = (times: readonly number[], ms: number): number => times.filter(at => Date.now() - at < ms).length
function jsonOf(text: string) {
  try {
    return JSON.parse(text)
  } catch {
    return undefined
  }
}

const SERVICES: Record<NotifyFormat, { path: string; unknown: Answer; judge(asked: Asked): Verdict }> = {
  slack: {
    path: '/services/T0000/B0000/slacktoken0123456789',
    unknown: { status: 404, body: 'no_service' },
    judge({ raw, earlier }) {
      if (within(earlier, 1_000) >= 1) return { status: 429, body: 'rate_limited', headers: { 'retry-after': '1' } }
      const message = jsonOf(raw)
      if (message === undefined) return { status: 400, body: 'invalid_payload' }
      if (!message.text) return { status: 400, body: 'no_text' }
      if (message.text.length > 4000) return { status: 400, body: 'msg_too_long' }
      const text = message.text.replaceAll('&lt;', '<').replaceAll('&gt;', '>').replaceAll('&amp;', '&')
      return { status: 200, body: 'ok', text, mentions: message.text.match(/<[!@#][^>]*>/g) ?? [] }
    },
  },
  discord: {
    path: '/api/webhooks/1234567890/discordtoken0123456789',
    unknown: { status: 404, body: { message: 'Unknown Webhook', code: 10015 } },
    judge({ url, raw, headers, earlier }) {
      if (headers['user-agent'] === undefined) return { status: 403, body: 'error code: 1010' }
      if (within(earlier, 2_000) >= 5 || within(earlier, 60_000) >= 30)
        return { status: 429, body: { message: 'You are being rate limited.', retry_after: 1.5, global: false } }
      const message = headers['content-type'] === 'application/json' ? jsonOf(raw) : undefined
      if (!message?.content) return { status: 400, body: { message: 'Cannot send an empty message', code: 50006 } }
      if (message.content.length > 2000) return { status: 400, body: { message: 'Invalid Form Body', code: 50035 } }
      const mayMention = message.allowed_mentions?.parse?.length !== 0
      const mentions = (mayMention && message.content.match(/@everyone|@here|<@&?\d+>/g)) || []
      const text = message.content.replaceAll(/\\([^\w\s]|_)/g, '$1')
      return { status: url.searchParams.get('wait') === 'true' ? 200 : 204, text, mentions }
    },
  },
  ntfy: {
    path: '/ntfytopic0123456789',
    unknown: { status: 403, body: { code: 40301, http: 403, error: 'forbidden' } },
    judge({ raw, headers, earlier }) {
      if (within(earlier, 300_000) >= 60)
        return { status: 429, body: { code: 42901, http: 429, error: 'limit reached: too many requests' } }
      if (Buffer.byteLength(raw) > 4096)
        return { status: 400, body: { code: 40014, http: 400, error: 'invalid request: attachments not allowed' } }
      if (!/^(min|low|default|high|max|urgent|[1-5])$/.test(String(headers.priority ?? 'default')))
        return { status: 400, body: { code: 40007, http: 400, error: 'invalid priority parameter' } }
      return { status: 200, body: { event: 'message' }, text: raw }
    },
  },
  json: {
    path: '/hooks/webhooktoken0123456789',
    // As Express answers.
    unknown: { status: 404, body: 'Cannot POST /hooks/webhooktoken0123456789' },
    judge({ raw, headers, signingSecret }) {
      try {
        const { text } = new Webhook(signingSecret).verify(raw, headers as Record<string, string>) as { text: string }
        return { status: 204, text }
      } catch {
        return { status: 401, body: 'bad signature' }
      }
    },
  },
}

export type Receiver = Awaited<ReturnType<typeof startReceiver>>

export async function startReceiver(format: NotifyFormat) {
  const service = SERVICES[format]
  const server = createServer(async (request, response) => {
    const [raw, url] = [String(await buffer(request)), new URL(request.url!, 'http://localhost')]
    const { headers } = request
    const earlier = receiver.messages.map(({ at }) => at)
    const isKnown = url.pathname === service.path && !receiver.isDeleted
    const verdict: Verdict | 'hang' =
      receiver.fault?.() ??
      (isKnown ? service.judge({ url, headers, raw, earlier, signingSecret: receiver.signingSecret }) : service.unknown)
    if (verdict === 'hang') return
    const { status, body = '', text, mentions = [] } = verdict
    if (text === undefined) receiver.refusals.push({ status, headers, raw })
    else receiver.messages.push({ at: Date.now(), headers, raw, text, mentions })
    response.writeHead(status, verdict.headers).end(typeof body === 'string' ? body : JSON.stringify(body))
  })
  await once(server.listen(0, '127.0.0.1'), 'listening')
  const receiver = {
    format,
    url: `http://127.0.0.1:${(server.address() as AddressInfo).port}${service.path}`,
    token: service.path.split('/').at(-1)!,
    messages: [] as Received[],
    refusals: [] as (Pick<Received, 'headers' | 'raw'> & { status: number })[],
    signingSecret: '',
    isDeleted: false,
    /** Replaces the service's answer, if it returns one. */
    fault: undefined as (() => Answer | 'hang' | undefined) | undefined,
    close(): void {
      server.close().closeAllConnections()
    },
  }
  return receiver
}
