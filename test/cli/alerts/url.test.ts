import { expect, test } from 'vitest'
import { parseTargetUrl } from '../../../cli/alerts/url.ts'

const SLACK = 'https://hooks.slack.com/services/T0/B0/token'
const DISCORD = 'https://discord.com/api/webhooks/1/token'

test.each([
  [SLACK, 'slack', SLACK],
  [` "${SLACK}/"\r\n`, 'slack', SLACK],
  [`<${SLACK}>`, 'slack', SLACK],
  [`${DISCORD}?thread_id=5`, 'discord', `${DISCORD}?thread_id=5`],
  ['https://discordapp.com/api/v10/webhooks/1/token', 'discord', 'https://discordapp.com/api/v10/webhooks/1/token'],
  ['ntfy.sh/token', 'ntfy', 'https://ntfy.sh/token'],
  ['https://:tk_a@ntfy.example.com/token#x', 'ntfy', 'https://:tk_a@ntfy.example.com/token'],
  ['https://hooks.slack.com.example.com/token/', 'json', 'https://hooks.slack.com.example.com/token/'],
])('%j is a target for %s', (given, format, url) => {
  const parsed = parseTargetUrl(given, undefined)
  expect([parsed.format, parsed.url.href]).toEqual([format, url])
})

test("a server of one's own takes a service's form with --as", () => {
  expect(parseTargetUrl('https://chat.example.com/hooks/token', 'slack').format).toBe('slack')
})

test.each([
  ['example.com/token', 'starts with https://'],
  ['file:///token', 'starts with https://'],
  ['https://example.com/token and more', 'without spaces'],
  ['https://app.slack.com/client/token', 'an incoming webhook'],
  ['https://hooks.slack.com/triggers/T0/1/token', 'an incoming webhook'],
  ['https://discord.com/channels/1/token', "a channel's webhook"],
  [`${DISCORD}/slack`, "a channel's webhook"],
  ['https://ntfy.sh/?token', 'a topic'],
])('%s is refused without being quoted', (given, hint) => {
  expect(() => parseTargetUrl(given, undefined)).toThrow(hint)
  expect(() => parseTargetUrl(given, undefined)).not.toThrow('token')
})
