import { notUnderstood as notUnderstoodToday } from '../../../protocol/codec/newer.ts'

export * from '../../../protocol/codec/newer.ts'

/** Simulates a newer protocol/codec/newer.ts that understands the critical field `freeze`. */
export const notUnderstood: typeof notUnderstoodToday = (schema, body, critical, issue) =>
  notUnderstoodToday(
    schema,
    body,
    critical.filter(path => path !== 'freeze'),
    issue,
  )
