// Commands that read and verify audit logs.
import type { AuditEntryView, AuditPage, AuditVerified } from '../../../protocol/api/index.ts'
import type { Context } from '../../context.ts'
import { type TableColumn, tableFor } from '../../output/table.ts'
import { plain, plural, short, stamp } from '../../output/text.ts'
import { printWarnings } from '../../output/warnings.ts'

interface AuditListOptions {
  readonly since?: string
  readonly limit?: number
  readonly kind?: string
}

/** Shortens each public key in `text` to its first digits. */
export const shortKeys = (text: string): string => text.replaceAll(/\b[0-9a-f]{64}\b/g, short)

const AUDIT_LIST_COLUMNS: readonly TableColumn<AuditEntryView>[] = [
  { head: 'ENTRY', cell: entry => String(entry.seq), align: 'right' },
  { head: 'TIME', cell: entry => stamp(entry.at) },
  { head: 'KIND', cell: entry => entry.kind },
  { head: 'ABOUT', cell: entry => entry.subject },
  { head: 'BY', cell: entry => shortKeys(entry.by) },
  { head: 'WHAT', cell: entry => entry.text },
]

export async function auditList(context: Context, node: string | undefined, options: AuditListOptions): Promise<void> {
  const { since, limit, kind } = options
  const list = await context.client.call('GET /v1/audit', {
    query: { node, since, kind, limit: limit === undefined ? undefined : String(limit) },
  })
  context.show(list, () =>
    list.entries.length === 0
      ? `no matching entries in the audit log of ${list.name}`
      : tableFor(context, AUDIT_LIST_COLUMNS, list.entries),
  )
}

type Log = AuditVerified['logs'][number]

/** Exits with 0 only if every log could be read and is unaltered. */
export async function auditVerify(
  context: Context,
  node: string | undefined,
  { file }: { readonly file?: string },
): Promise<number> {
  if (file !== undefined && node !== undefined)
    printWarnings(context, [plain(`the node argument (${node}) is ignored with --file`)])
  const logs =
    file === undefined
      ? (await context.client.call('GET /v1/audit/verify', { query: { node } })).logs
      : [await (await import('../index.ts')).verifyFile(file)]
  context.show({ logs }, () => logs.flatMap(auditVerifyLines).map(plain).join('\n'))
  return logs.every(log => log.problems.length === 0 && log.error === null) ? 0 : 1
}

function auditVerifyLines(log: Log): string[] {
  const seen = `${plural(log.entries, 'entry').replace('entrys', 'entries')}, ${log.first} to ${log.last}; compared with ${plural(log.heads, 'signed checkpoint')} stored by ${plural(log.witnesses, 'member')}`
  const problems = log.problems.map(({ entry, problem }) => `${log.name}: entry ${entry}: ${problem}`)
  if (log.error !== null) problems.push(`${log.name}: the audit log could not be read completely: ${log.error}`)
  return problems.length > 0 ? [...problems, `${log.name}: ${seen}`] : [`${log.name}: good: ${seen}`]
}

/**
 * Prints a raw audit log, after a header line with the node's identity and the signed heads against which the log can
 * be verified.
 */
export async function auditExport(context: Context, node: string | undefined): Promise<void> {
  let next: AuditPage['next'] = { entry: 1, line: 0 }
  for (let first = true; next !== null; first = false) {
    const page: AuditPage = await context.client.call('GET /v1/audit/export', {
      query: { node, entry: String(next.entry), line: String(next.line) },
    })
    if (first)
      context.emit({ format: 'fleetd/audit/1', fleet: page.fleet, node: page.node, name: page.name, heads: page.heads })
    for (const line of page.lines) context.print(line)
    next = page.next
  }
}

/** Prints what the node runs, followed by the chain of audit entries that explains why. */
export async function why(context: Context, node: string): Promise<void> {
  const why = await context.client.call('GET /v1/why/:node', { params: { node } })
  context.show(why, () =>
    why.causes.length === 0
      ? `the audit log of ${why.name} records no image replacements or taints`
      : why.causes
          .map(({ layer, steps }) =>
            [
              context.paint('bold', plain(layer === null ? why.name : `${why.name}, layer ${layer}`)),
              ...steps.map(({ seq, at, kind, text, by: who }, index) =>
                plain(
                  `  ${index === 0 ? '' : 'because '}${kind === 'taint' ? 'tainted: ' : ''}${text}${who === '' ? '' : ` (by ${shortKeys(who)})`} - entry ${seq}, ${stamp(at)}`,
                ),
              ),
            ].join('\n'),
          )
          .join('\n'),
  )
}
