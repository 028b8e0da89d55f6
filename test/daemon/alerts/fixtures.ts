import type { Notification } from '../../../daemon/alerts/text.ts'
import { type AlertChange, millis, type NotifyFormat, type NotifyTarget } from '../../../protocol/index.ts'

export const change = (number: number, rest: Partial<AlertChange> = {}): AlertChange => ({
  id: number.toString(16).padStart(16, '0'),
  key: `key/${number}`,
  status: 'firing',
  kind: 'app-failing',
  severity: 'problem',
  group: 'web',
  app: 'shop',
  hosts: ['web1'],
  summary: 'shop in web is failing',
  cause: 'it exits',
  remedy: 'fix it',
  since: millis(0),
  ...rest,
})

export const notification = (alerts: AlertChange[]): Notification => ({
  id: 'a'.repeat(16),
  fleet: 'f'.repeat(64),
  reporter: 'web1',
  at: millis(60_000),
  alerts,
})

export const targetOf = (url: string, format: NotifyFormat): NotifyTarget => ({
  url,
  format,
  groups: [],
  heldIn: [],
  hosts: [],
  signingSecret: `whsec_${Buffer.alloc(32, 1).toString('base64')}`,
})
