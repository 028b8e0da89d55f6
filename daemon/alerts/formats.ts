// The request that each kind of receiver expects. Text from apps must stay text: no mention, link markup or header.
import { createHmac } from 'node:crypto'
import type { NotifyFormat, NotifyTarget } from '../../protocol/index.ts'
import { levelOf, type Notification, render, titleOf } from './text.ts'

export interface Request {
  readonly url: URL
  readonly headers: Readonly<Record<string, string>>
  readonly body: string
}

/** Slack splits longer messages, Discord refuses them, and ntfy turns them into attachments. */
const MAX_BYTES = { slack: 4000, discord: 2000, ntfy: 4000, json: 4000 } as const
const JSON_TYPE = { 'content-type': 'application/json' }
const DISCORD_SUPPRESS_EMBEDS = 1 << 2
const NTFY_STYLES = {
  problem: { priority: 'high', tags: 'rotating_light' },
  warning: { priority: 'default', tags: 'warning' },
  resolved: { priority: 'default', tags: 'white_check_mark' },
  test: { priority: 'default', tags: 'wave' },
} as const

const unchanged = (text: string): string => text
const escapeSlack = (text: string): string =>
  text.replaceAll('&', '&amp;').replaceAll('<', '&lt;').replaceAll('>', '&gt;')
const escapeDiscord = (text: string): string =>
  text.replaceAll(/[\\*_~`|<>[\]#@]|^ *[-+]|(?<=^ *\d+)\./gm, match => `${match.slice(0, -1)}\\${match.at(-1)}`)

const FORMATS: Record<NotifyFormat, (url: URL, sent: Notification, target: NotifyTarget, now: number) => Request> = {
  slack(url, notification) {
    const text = render(notification, MAX_BYTES.slack, escapeSlack)
    const body = JSON.stringify({ text, mrkdwn: false, unfurl_links: false, unfurl_media: false })
    return { url, headers: JSON_TYPE, body }
  },
  discord(url, notification) {
    // Without it, Discord answers before it has saved the message, and reports no error.
    url.searchParams.set('wait', 'true')
    const content = render(notification, MAX_BYTES.discord, escapeDiscord)
    const body = JSON.stringify({ content, allowed_mentions: { parse: [] }, flags: DISCORD_SUPPRESS_EMBEDS })
    return { url, headers: JSON_TYPE, body }
  },
  ntfy(url, notification) {
    const title = titleOf(notification)
    // RFC 2047, since a header is ASCII.
    const encoded =
      /^[ -~]*$/.test(title) && !title.includes('=?') ? title : `=?UTF-8?B?${Buffer.from(title).toString('base64')}?=`
    const headers = {
      'content-type': 'text/plain; charset=utf-8',
      title: encoded,
      ...NTFY_STYLES[levelOf(notification)],
    }
    return { url, headers, body: render(notification, MAX_BYTES.ntfy, unchanged) }
  },
  /** Signed as the Standard Webhooks specification says. */
  json(url, notification, { signingSecret = '' }, now) {
    const { id, alerts } = notification
    const [type, timestamp] = [alerts.length === 0 ? 'test' : 'alerts', String(Math.floor(now / 1000))]
    const text = render(notification, MAX_BYTES.json, unchanged)
    const body = JSON.stringify({ type, ...notification, title: titleOf(notification), text })
    const key = Buffer.from(signingSecret.replace('whsec_', ''), 'base64')
    const signature = `v1,${createHmac('sha256', key).update(`${id}.${timestamp}.${body}`).digest('base64')}`
    const signed = { 'webhook-id': id, 'webhook-timestamp': timestamp, 'webhook-signature': signature }
    return { url, headers: { ...JSON_TYPE, ...signed }, body }
  },
}

export const requestFor = (target: NotifyTarget, notification: Notification, now: number): Request =>
  FORMATS[target.format](new URL(target.url), notification, target, now)
