import * as fc from 'fast-check'
import { afterEach, describe, expect, test, vi } from 'vitest'
import { deliver } from '../../../daemon/alerts/deliver.ts'
import { requestFor } from '../../../daemon/alerts/formats.ts'
import { render, titleOf } from '../../../daemon/alerts/text.ts'
import { type AlertChange, alertMessageSchema, LIMITS, NOTIFY_FORMATS } from '../../../protocol/index.ts'
import { messagesOf } from '../../../rollout/index.ts'
import { change, notification, targetOf } from './fixtures.ts'
import { type Receiver, startReceiver } from './receivers.ts'

const NEVER = new AbortController().signal
const started: Receiver[] = []
afterEach(() => {
  vi.useRealTimers()
  for (const receiver of started.splice(0)) receiver.close()
})

async function open(format: Receiver['format']) {
  const receiver = await startReceiver(format)
  started.push(receiver)
  const target = targetOf(receiver.url, format)
  receiver.signingSecret = target.signingSecret!
  return { receiver, send: (...alerts: AlertChange[]) => deliver(target, notification(alerts), NEVER) }
}

const hostsDown = (count: number): AlertChange[] =>
  Array.from({ length: count }, (_, at) => change(at, { kind: 'host-down', app: undefined, hosts: [`web${at}`] }))

describe.each(NOTIFY_FORMATS)('a message for %s', format => {
  test("has the cause and the remedy, and keeps an app's output as text", async () => {
    const { receiver, send } = await open(format)
    const markup = '@everyone <!channel> <@U123> <https://a.example|b> [b](https://a.example) `c` *d* & _e_'
    expect(await send(change(1, { output: `${markup}\n\x1b[2J\x1b[31mred\r\nX-Title: x\u202e` }))).toEqual({
      type: 'sent',
    })
    const [{ text, mentions }] = receiver.messages as [Receiver['messages'][number]]
    expect(text).toContain('Problem: shop in web is failing')
    expect(text).toContain('Cause: it exits\nRemedy: fix it')
    expect(text).toContain(`  | ${markup}\n  | red \n  | X-Title: x `)
    expect(mentions).toEqual([])
  })

  test('stays within its limits with the largest alerts, and says how many are left out', async () => {
    const { receiver, send } = await open(format)
    const long = '<😀*&'.repeat(120)
    const kinds = ['app-failing', 'job-failing', 'disk', 'snapshot'] as const
    const alerts = Array.from({ length: 12 }, (_, at) =>
      change(at, { kind: kinds[at % 4], summary: long, cause: long, remedy: long, output: long }),
    )
    expect(await send(...alerts)).toEqual({ type: 'sent' })
    expect(receiver.messages[0]!.text).toMatch(/And \d+ more; see "fleetctl alerts"/)
  })

  test('is refused for a deleted webhook, with a reason that leaves out the URL', async () => {
    const { receiver, send } = await open(format)
    receiver.isDeleted = true
    const reasons = {
      json: 'it answered 404',
      slack: 'it answered 404 (no_service)',
      discord: 'it answered 404 (Unknown Webhook)',
      ntfy: 'it answered 403 (forbidden)',
    }
    expect(await send(change(1))).toEqual({ type: 'refused', reason: reasons[format] })
  })
})

test('a hundred hosts share one paragraph', () => {
  const sent = notification([...hostsDown(100), change(100)])
  const text = render(sent, 2000, text => text)
  expect(text).toMatch(/^Problem: 100 hosts are down\nweb0, web1, web2, .*web19 and 80 more\nFor example, /m)
  expect(titleOf(sent)).toBe('Problem: shop in web is failing, and 100 more')
})

test('no text makes a request that is too large or has an invalid header', () => {
  const text = fc.string({ unit: 'binary', maxLength: 900, size: 'max' })
  fc.assert(
    fc.property(fc.array(fc.record({ summary: text, cause: text, output: text }), { minLength: 1 }), texts => {
      for (const message of messagesOf(
        texts.map((each, at) => change(at, each)),
        'web1',
        0,
      )) {
        expect(alertMessageSchema.safeParse(message).error).toBeUndefined()
        const requestAs = (format: Receiver['format']) =>
          requestFor(targetOf('http://127.0.0.1/x', format), { ...message, fleet: 'f' }, 0)
        expect(JSON.parse(requestAs('discord').body).content.length).toBeLessThanOrEqual(2000)
        expect(Buffer.byteLength(requestAs('ntfy').body)).toBeLessThanOrEqual(4096)
        expect(requestAs('ntfy').headers.title).toMatch(/^[ -~]+$/)
      }
    }),
    { numRuns: 30 },
  )
})

test('any name of a job fits in a message, and an alert that does not fit costs no other its place', () => {
  const [message] = messagesOf([change(1, { job: 'backup_' }), change(2, { app: '-' }), change(3)], 'web1', 0)
  expect(alertMessageSchema.parse(message).alerts.map(({ id }) => Number(id))).toEqual([1, 3])
})

test('many alerts are split into events that fit, and none is lost', () => {
  const alerts = hostsDown(400).map(each => ({ ...each, cause: 'é'.repeat(600) }))
  const messages = messagesOf(alerts, 'web1', 0)
  for (const each of messages) expect(Buffer.byteLength(JSON.stringify(each))).toBeLessThanOrEqual(LIMITS.eventPayload)
  expect(messages.flatMap(each => each.alerts)).toEqual(alerts)
})

test('Discord gets no markup, also at the start of a line', () => {
  const sent = notification([change(1, { kind: 'host-down', output: '# a ||b|| [c](d)' })])
  const { content } = JSON.parse(requestFor(targetOf('http://127.0.0.1/x', 'discord'), sent, 0).body)
  expect(content).toContain(String.raw`\| \# a \|\|b\|\| \[c\](d)`)
})

test.each([
  ['seconds', { status: 429, headers: { 'retry-after': '30' } }, 30_000],
  ["Discord's body", { status: 429, body: { retry_after: 1.5 } }, 1_500],
  ['nonsense', { status: 503, headers: { 'retry-after': 'soon' } }, 0],
])('a rate limit gives its delay in %s', async (_, answer, retryAfterMs) => {
  const { receiver, send } = await open('discord')
  receiver.fault = () => answer
  expect(await send(change(1))).toMatchObject({ type: 'failed', retryAfterMs })
})

test('a redirect is not followed', async () => {
  const [{ receiver, send }, other] = [await open('json'), await open('json')]
  receiver.fault = () => ({ status: 307, headers: { location: other.receiver.url } })
  expect(await send(change(1))).toMatchObject({ type: 'refused', reason: expect.stringContaining('a redirect') })
  expect(other.receiver.messages).toEqual([])
})

test('a request without an answer may have been read, and one without a connection has not', async () => {
  const { receiver, send } = await open('json')
  vi.useFakeTimers({ toFake: ['setTimeout', 'clearTimeout'] })
  receiver.fault = () => {
    vi.advanceTimersByTime(10_000)
    return 'hang'
  }
  expect(await send(change(1))).toEqual({ type: 'failed', reason: 'no answer within 10 s', mayBeRead: true })
  receiver.close()
  expect(await send(change(1))).toEqual({
    type: 'failed',
    reason: 'the request failed (ECONNREFUSED)',
    mayBeRead: false,
  })
})

test('a message that is signed with another key is refused', async () => {
  const { receiver, send } = await open('json')
  receiver.signingSecret = `whsec_${Buffer.alloc(32, 2).toString('base64')}`
  expect(await send(change(1))).toMatchObject({ type: 'refused', reason: 'it answered 401 (bad signature)' })
})
