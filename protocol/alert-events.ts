// The user events that carry alerts. The web page's bundle includes this file, so it imports no schemas.

/** Announces alerts. Older daemons pass it on, but run no handler for a name with an underscore. */
export const ALERT_EVENT = '_alert'
/** Says that a target has received a message. */
export const RECEIPT_EVENT = '_alert-sent'

/** Sums up such an event for a list of events. Undefined for any other, or if its payload is malformed. */
export function describeAlertEvent(name: string, payload: string): string | undefined {
  if (name !== ALERT_EVENT && name !== RECEIPT_EVENT) return undefined
  try {
    const { alerts = [], target } = JSON.parse(payload)
    if (name === RECEIPT_EVENT) return typeof target === 'string' ? `sent to ${target}` : undefined
    const more = alerts.length > 1 ? `, and ${alerts.length - 1} more` : ''
    return `${alerts[0].status}: ${alerts[0].summary}${more}`
  } catch {
    return undefined
  }
}
