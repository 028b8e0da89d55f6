import { notUnderstood as notUnderstoodToday } from '../../../protocol/newer.ts'

export * from '../../../protocol/newer.ts'

/** Replaces protocol/newer.ts in a daemon that understands the field `freeze`. */
export const notUnderstood: typeof notUnderstoodToday = (schema, body, critical, issue) =>
  notUnderstoodToday(
    schema,
    body,
    critical.filter(path => path !== 'freeze'),
    issue,
  )
