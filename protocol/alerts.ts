// Alerts, the events that carry them, and the targets that they are sent to.
import * as z from 'zod'
import { ALERT_EVENT, RECEIPT_EVENT } from './alert-events.ts'
import { openEnum } from './codec/newer.ts'
import { FleetError } from './errors.ts'
import { jobName } from './settings/jobs.ts'
import { label, nodeId, time } from './statements/fields.ts'

/** Keeps the API's clients from forging alerts. */
export function assertNotReserved(eventName: string): void {
  if (eventName === ALERT_EVENT || eventName === RECEIPT_EVENT)
    throw new FleetError('bad-input', `the event name ${eventName} is reserved for fleetd; choose another`)
}

export const ALERT_KINDS = [
  'quorum-lost',
  'app-failing',
  'host-down',
  'rollback',
  'rollout-failed',
  'failover',
  'job-failing',
  'snapshot',
  'certificate',
  'disk',
] as const
export type AlertKind = (typeof ALERT_KINDS)[number]

export const MAX_ALERT_TEXT = 600
/** The most hosts that an alert lists. */
export const MAX_ALERT_HOSTS = 8

export const alertText = z.string().max(MAX_ALERT_TEXT)
export const alertId = z.string().regex(/^[0-9a-f]{16}$/)

/** `problem`: something does not serve, or will fail when needed. `warning`: the fleet coped, but needs attention. */
export const severity = z.enum(['problem', 'warning'])

export const alertSchema = z.object({
  /** The same when the alert opens and when it is over, and on both sides of a partition. */
  id: alertId,
  kind: openEnum(z.enum(ALERT_KINDS)),
  severity: severity.catch('problem'),
  group: label,
  app: label.optional(),
  job: jobName.optional(),
  hosts: z.array(label).max(MAX_ALERT_HOSTS),
  summary: alertText,
  cause: alertText,
  remedy: alertText,
  /** The last lines that the app or job wrote, with secrets redacted. */
  output: alertText.optional(),
  since: time,
  /** Set if the reporter reached at most half of the fleet, and so may itself have been cut off. */
  fromMinority: z.literal(true).optional(),
})
export type Alert = z.infer<typeof alertSchema>

export const alertChangeSchema = alertSchema.extend({
  status: z.enum(['firing', 'resolved']),
  /** How the alert ended, if its trouble has not simply gone away. */
  resolution: alertText.optional(),
  /** What the alert is about. A later alert about the same has the same key and another id. */
  key: z.string().max(512),
})
export type AlertChange = z.infer<typeof alertChangeSchema>

export const MAX_MESSAGE_ALERTS = 256

/** The payload of an `ALERT_EVENT`, as JSON. */
export const alertMessageSchema = z.object({
  id: alertId,
  /** The name of the host that noticed. */
  reporter: label,
  at: time,
  alerts: z.array(alertChangeSchema).max(MAX_MESSAGE_ALERTS),
})
export type AlertMessage = z.infer<typeof alertMessageSchema>

export const notifyName = z
  .string()
  .regex(/^[a-z0-9](?:[a-z0-9-]{0,30}[a-z0-9])?$/, 'expected at most 32 lower-case letters, digits or dashes')

const alertIds = z.array(alertId).max(MAX_MESSAGE_ALERTS)

/** The payload of a `RECEIPT_EVENT`, as JSON. It lists no alerts after a test message. */
export const receiptSchema = z.object({ target: notifyName, firing: alertIds, resolved: alertIds })
export type Receipt = z.infer<typeof receiptSchema>

export const NOTIFY_FORMATS = ['json', 'slack', 'discord', 'ntfy'] as const
export type NotifyFormat = (typeof NOTIFY_FORMATS)[number]

/** The value of a target's secret, as JSON. */
export const notifyTargetSchema = z.object({
  url: z.url({ protocol: /^https?$/ }).max(2048),
  format: z.enum(NOTIFY_FORMATS),
  /** Only the alerts of these groups are sent. Empty for all. */
  groups: z.array(label).max(256),
  /** The groups that store this secret and the extra hosts that it allows, so that holders can take turns. */
  heldIn: z.array(label).max(256),
  hosts: z.array(nodeId).max(256),
  /** The key that signs JSON messages, as Standard Webhooks writes it. */
  signingSecret: z.string().startsWith('whsec_').optional(),
})
export type NotifyTarget = z.infer<typeof notifyTargetSchema>

/** A target is stored as a secret of its groups, so older daemons hold it and pass it on. */
const NOTIFY_SECRET = /^FLEET_NOTIFY_([a-z0-9][a-z0-9_]*)$/

export const notifySecretOf = (name: string): string => `FLEET_NOTIFY_${name.replaceAll('-', '_')}`

/** Reverses `notifySecretOf`. Undefined for any other secret. */
export const notifyNameOf = (secret: string): string | undefined =>
  NOTIFY_SECRET.exec(secret)?.[1]?.replaceAll('_', '-')
