// Reads a target's URL. No message quotes it, since it is a secret.
import { FleetError, type NotifyFormat, notifyTargetSchema } from '../../protocol/index.ts'

const SERVICES: readonly { readonly format: NotifyFormat; readonly host: RegExp }[] = [
  { format: 'slack', host: /^hooks\.slack(-gov)?\.com$/ },
  { format: 'discord', host: /^((canary|ptb)\.)?discord(app)?\.com$/ },
  { format: 'ntfy', host: /^ntfy\./ },
]

/** The paths that a service takes messages at, and where a user finds the right URL. */
const PATHS: Partial<Record<NotifyFormat, { readonly path: RegExp; readonly expected: string }>> = {
  slack: {
    path: /^\/services\/[^/]+\/[^/]+\/[^/]+$/,
    expected: 'an incoming webhook, https://hooks.slack.com/services/...',
  },
  discord: {
    path: /^\/api(\/v\d+)?\/webhooks\/\d+\/[^/]+$/,
    expected: "a channel's webhook, https://discord.com/api/webhooks/ID/TOKEN",
  },
  ntfy: { path: /\/[\w-]{1,64}$/, expected: 'a topic, such as https://ntfy.sh/TOPIC' },
}

const refusal = (why: string): FleetError => new FleetError('bad-input', `cannot use the URL: ${why}`)

/** Accepts a URL as it is copied: with spaces, quotes or angle brackets around it, and a known service's without scheme. */
export function parseTargetUrl(given: string, as: NotifyFormat | undefined): { url: URL; format: NotifyFormat } {
  const text = given.trim().replace(/^["'<](.*)["'>]$/, '$1')
  const isKnown = SERVICES.some(({ host }) => host.test(text.split('/')[0]!.toLowerCase()))
  const url = /\s/.test(text) ? null : URL.parse(isKnown ? `https://${text}` : text)
  if (url === null || !notifyTargetSchema.shape.url.safeParse(url.href).success)
    throw refusal('expected one that starts with https:// or http://, without spaces, of at most 2048 characters')
  url.hash = ''
  const service = SERVICES.find(({ host }) => host.test(url.hostname))?.format
  if (as === undefined && service === undefined && /(^|\.)slack\.com$/.test(url.hostname))
    throw refusal(`Slack needs that of ${PATHS.slack!.expected}`)
  const format = as ?? service ?? 'json'
  if (format !== 'ntfy' && format !== service) return { url, format }
  url.pathname = url.pathname.replace(/(.)\/+$/, '$1')
  const { path, expected } = PATHS[format]!
  if (!path.test(url.pathname)) throw refusal(`expected that of ${expected}`)
  return { url, format }
}
