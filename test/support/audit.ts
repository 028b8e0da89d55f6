import { existsSync, readdirSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { type AuditEntry, readLine } from '../../protocol/index.ts'

/** The entries in a data directory's audit log, oldest first. */
export function auditEntries(dataDir: string): AuditEntry[] {
  const folder = join(dataDir, 'audit')
  if (!existsSync(folder)) return []
  const lines = readdirSync(folder)
    .sort()
    .flatMap(file => readFileSync(join(folder, file), 'utf8').split('\n'))
  return lines.flatMap(line => readLine(line).entry ?? [])
}
