import {
  type AlertChange,
  type AlertMessage,
  alertChangeSchema,
  LIMITS,
  MAX_ALERT_TEXT,
  MAX_MESSAGE_ALERTS,
  millis,
  type Receipt,
  sha256,
} from '../../protocol/index.ts'

export const idOf = (...parts: readonly string[]): string => sha256(Buffer.from(parts.join('\n'))).slice(0, 16)

/** The same changes have the same id, whichever host sends them. */
export const messageIdOf = (alerts: readonly AlertChange[]): string =>
  idOf(...alerts.map(({ id, status }) => `${id} ${status}`).sort())

export const receiptOf = ({ alerts }: Pick<AlertMessage, 'alerts'>): Omit<Receipt, 'target'> => ({
  firing: alerts.flatMap(({ id, status }) => (status === 'firing' ? id : [])),
  resolved: alerts.flatMap(({ id, status }) => (status === 'resolved' ? id : [])),
})

/** Leaves room for the fields of the message itself. */
const MAX_BYTES = LIMITS.eventPayload - 1024

const cut = (text: string): string =>
  (text.length <= MAX_ALERT_TEXT ? text : `${text.slice(0, MAX_ALERT_TEXT - 1)}…`).toWellFormed()

/** Packs changes into as few messages as fit in events. */
export function messagesOf(changes: readonly AlertChange[], reporter: string, at: number): AlertMessage[] {
  const batches: AlertChange[][] = []
  let room = 0
  for (const { summary, cause, remedy, output, ...rest } of changes) {
    const texts = { summary: cut(summary), cause: cut(cause), remedy: cut(remedy) }
    const change = { ...rest, ...texts, ...(output && { output: output.slice(-MAX_ALERT_TEXT).toWellFormed() }) }
    // Members would refuse the whole message.
    if (!alertChangeSchema.safeParse(change).success) continue
    const bytes = Buffer.byteLength(JSON.stringify(change)) + 1
    if (bytes > room || batches.at(-1)!.length === MAX_MESSAGE_ALERTS) {
      batches.push([])
      room = MAX_BYTES
    }
    batches.at(-1)!.push(change)
    room -= bytes
  }
  return batches.map(alerts => ({ id: messageIdOf(alerts), reporter, at: millis(at), alerts }))
}
