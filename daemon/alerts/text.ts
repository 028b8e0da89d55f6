// Words a message for people, within a receiver's size limit.
import { stripVTControlCharacters } from 'node:util'
import { type AlertChange, type AlertKind, type AlertMessage, span } from '../../protocol/index.ts'
import { byUrgency, listOf } from '../../rollout/index.ts'

/** A message without alerts is a test. */
export type Notification = AlertMessage & { readonly fleet: string }

/** More alerts of one kind share a paragraph. */
const MAX_IN_FULL = 3
const MAX_LISTED = 20
const MAX_TITLE = 200

const MANY: Readonly<Record<AlertKind, string>> = {
  'quorum-lost': 'groups have lost their quorum',
  'app-failing': 'apps are failing',
  'host-down': 'hosts are down',
  rollback: 'rollouts were rolled back',
  'rollout-failed': 'rollouts have failed',
  failover: 'apps have failed over',
  'job-failing': 'jobs are failing',
  snapshot: 'apps have trouble with snapshots',
  certificate: 'certificates need attention',
  disk: 'disks are nearly full',
}

interface Paragraph {
  readonly alerts: readonly AlertChange[]
  readonly heading: string
  /** The most important first. */
  readonly details: readonly string[]
}

/** Removes what a terminal or a chat client would act on, and line breaks. */
const plain = (text: string): string =>
  stripVTControlCharacters(text).replaceAll(/[\p{Cc}\u2028\u2029\u202a-\u202e\u2066-\u2069]/gu, ' ')

const labelOf = ({ status, severity }: AlertChange): string =>
  status === 'resolved' ? 'Resolved' : severity === 'problem' ? 'Problem' : 'Warning'

const sorted = (alerts: readonly AlertChange[]): AlertChange[] =>
  alerts.toSorted((a, b) => Number(a.status === 'resolved') - Number(b.status === 'resolved') || byUrgency(a, b))

export function levelOf({ alerts }: Notification): 'problem' | 'warning' | 'resolved' | 'test' {
  const [first] = sorted(alerts)
  return first === undefined ? 'test' : first.status === 'resolved' ? 'resolved' : first.severity
}

function single(alert: AlertChange, at: number): Paragraph {
  const { id, status, summary, cause, remedy, output, since, resolution = '' } = alert
  const heading = `${labelOf(alert)}: ${plain(summary)} (alert ${id})`
  if (status === 'resolved')
    return {
      alerts: [alert],
      heading,
      details: [`It lasted ${span(Math.max(1000, at - since))}. ${plain(resolution)}`.trim()],
    }
  const quoted = output?.split('\n').map(line => `  | ${plain(line)}`)
  const details = [`Cause: ${plain(cause)}`, `Remedy: ${plain(remedy)}`, ...(quoted ? [quoted.join('\n')] : [])]
  return { alerts: [alert], heading, details }
}

function merged(alerts: readonly AlertChange[]): Paragraph {
  const first = alerts[0]!
  const subjectOf = ({ kind, job, app, hosts, group, key }: AlertChange): string =>
    kind === 'quorum-lost'
      ? group
      : kind === 'certificate'
        ? key.split('/').at(-1)!
        : job
          ? `${app}/${job}`
          : (app ?? hosts[0] ?? group)
  const subjects = alerts.map(subjectOf).sort(new Intl.Collator('en', { numeric: true }).compare)
  const heading = `${labelOf(first)}: ${alerts.length} ${MANY[first.kind as AlertKind] ?? 'alerts'}`
  const example = [
    `For example, ${plain(first.summary)}. Cause: ${plain(first.cause)}`,
    `Remedy: ${plain(first.remedy)}`,
  ]
  return {
    alerts,
    heading,
    details: [plain(listOf(subjects, MAX_LISTED)), ...(first.status === 'firing' ? example : [])],
  }
}

const paragraphsOf = ({ alerts, at }: Notification): Paragraph[] =>
  [...Map.groupBy(sorted(alerts), ({ status, kind }) => `${status} ${kind}`).values()].flatMap(alike =>
    alike.length > MAX_IN_FULL ? merged(alike) : alike.map(alert => single(alert, at)),
  )

export function titleOf(notification: Notification): string {
  const [first] = paragraphsOf(notification)
  if (first === undefined) return 'Test: fleetd can send alerts here'
  const heading = first.heading
    .replace(/ \(alert \w+\)$/, '')
    .slice(0, MAX_TITLE)
    .toWellFormed()
  const others = notification.alerts.length - first.alerts.length
  return others === 0 ? heading : `${heading}, and ${others} more`
}

/** Returns at most `maxBytes` after escaping. Every heading comes before any detail in the competition for room. */
export function render(notification: Notification, maxBytes: number, escaped: (text: string) => string): string {
  const { id, reporter, fleet, alerts } = notification
  const doubt = alerts.some(({ fromMinority }) => fromMinority)
    ? [`${reporter} reaches at most half of the fleet, so it may be the one that is cut off.`]
    : []
  const footer = [...doubt, `From ${reporter} in fleet ${fleet.slice(0, 12)}, message ${id}`].join('\n')
  if (alerts.length === 0) return escaped(`${titleOf(notification)}\n\n${footer}`)
  const omission = (count: number): string => `And ${count} more; see "fleetctl alerts".`
  let room = maxBytes - Buffer.byteLength(escaped(`${omission(alerts.length)}\n\n${footer}`))
  const fits = (line: string): boolean => {
    const bytes = Buffer.byteLength(escaped(line)) + 2
    if (bytes > room) return false
    room -= bytes
    return true
  }
  const shown = paragraphsOf(notification).filter(({ heading }) => fits(heading))
  const lines = shown.map(({ heading }) => [heading])
  for (let rank = 0; rank < 3; rank++)
    for (const [at, { details }] of shown.entries())
      if (details[rank] !== undefined && fits(details[rank]!)) lines[at]!.push(details[rank]!)
  const omitted = alerts.length - shown.flatMap(each => each.alerts).length
  return escaped(
    [...lines.map(each => each.join('\n')), ...(omitted > 0 ? [omission(omitted)] : []), footer].join('\n\n'),
  )
}
