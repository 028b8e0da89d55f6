import * as z from 'zod'
import { alertSchema, alertText, NOTIFY_FORMATS, notifyName } from '../alerts.ts'
import { label, time } from '../statements/fields.ts'
import { list } from './fields.ts'
import type { Route } from './route.ts'

/** Where alerts are sent. The URL is a secret, so only its host is shown. */
export const notifyTargetViewSchema = z.object({
  name: notifyName,
  format: z.enum(NOTIFY_FORMATS).nullable(),
  /** Null, like `format`, if no reachable host holds the target. */
  host: alertText.nullable(),
  /** The groups whose alerts it gets. Empty for all. */
  groups: list(label),
  /** The groups whose hosts hold it. */
  heldIn: list(label),
  /** The hosts that send to it, in the order in which they try. */
  senders: list(label),
  /** When a message last arrived, if any did since the senders started. */
  sentAt: time.nullable(),
  /** Why messages are not arriving. */
  problem: z.string().nullable(),
})
export type NotifyTargetView = z.infer<typeof notifyTargetViewSchema>

/** `problem` is null if the message has arrived. */
const attemptSchema = z.object({ host: label, problem: z.string().nullable() })
export type NotifyAttempt = z.infer<typeof attemptSchema>

export const ALERT_ROUTES = {
  'GET /v1/alerts': {
    summary: 'List the open alerts, problems first. An alert opens once its trouble has lasted about 10 s',
    query: z.strictObject({ group: label.optional() }),
    result: z.object({ alerts: list(alertSchema) }),
  },
  'GET /v1/notifications': {
    summary: 'List the targets that alerts are sent to, and whether messages arrive',
    /** `unknown`: groups whose targets could not be read. */
    result: z.object({ targets: list(notifyTargetViewSchema), unknown: list(label) }),
  },
  'POST /v1/notifications/:name/test': {
    summary: 'Send a test message to a target. Its senders try in turn, until one succeeds',
    params: z.strictObject({ name: notifyName }),
    events: attemptSchema,
    lossless: true,
    result: z.object({ attempts: list(attemptSchema) }),
  },
} as const satisfies Record<string, Route>
