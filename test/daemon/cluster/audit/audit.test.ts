import { mkdirSync, mkdtempSync, readdirSync, rmSync, truncateSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { pino } from 'pino'
import { afterEach, beforeEach, expect, it, vi } from 'vitest'
import { type Audit, openAudit } from '../../../../daemon/cluster/audit/audit.ts'
import { auditGenesis, generateKeyPair, millis, nextEntry, nodeIdOf, readLine } from '../../../../protocol/index.ts'

const node = nodeIdOf(generateKeyPair().publicKey)
let directory: string
beforeEach(() => {
  directory = mkdtempSync(join(tmpdir(), 'fleetd-audit-'))
})
afterEach(() => {
  vi.useRealTimers()
  rmSync(directory, { recursive: true, force: true })
})

const now = () => millis(Date.UTC(2099, 0))
const open = () =>
  openAudit({ directory, node, version: '1', epoch: 1, now, log: pino({ level: 'silent' }), onGrown() {} })
const files = () => readdirSync(join(directory, 'audit'))
const segment = (seq: number) => join(directory, 'audit', `${String(seq).padStart(12, '0')}.log`)

/** Writes three segments that look decades old. The first is a sparse file that exceeds the size limit. */
function writeOversizedLog(): void {
  mkdirSync(join(directory, 'audit'))
  let tail = { seq: 0, hash: auditGenesis(node) }
  while (tail.seq < 3) {
    const next = nextEntry(tail, millis(1), { kind: 'taint', subject: '', by: '', text: 'x', detail: {} })
    tail = next.tail
    writeFileSync(segment(tail.seq), `${next.line}\n`)
  }
  truncateSync(segment(1), 257 * 2 ** 20)
}
async function lastEntry(audit: Audit) {
  let last = ''
  for await (const { line } of audit.read({ entry: audit.tail().seq, line: 0 })) last = line
  return readLine(last).entry
}

it('trims the audit log by size at startup, but by age only after six hours of uptime', async () => {
  vi.useFakeTimers({ toFake: ['setInterval', 'clearInterval'] })
  writeOversizedLog()
  const audit = await open()
  await vi.waitFor(() => expect(files()).toHaveLength(2), 5_000)
  expect(await lastEntry(audit)).toMatchObject({ kind: 'log-trimmed', detail: { from: '1', to: '1' } })
  vi.advanceTimersByTime(6 * 3_600_000)
  await vi.waitFor(() => expect(files()).toHaveLength(1), 5_000)
  await audit.stop()
})

it('deletes no audit log files if shutdown comes before the trim can be recorded', async () => {
  writeOversizedLog()
  await (await open()).stop()
  expect(files()).toHaveLength(3)
})

it('records at shutdown how many audit entries the rate limit dropped', async () => {
  const audit = await open()
  for (let index = 0; index < 65; index++) audit.note({ kind: 'log-conflict', text: 'x', outsider: true })
  await audit.stop()
  expect(await lastEntry(audit)).toMatchObject({ kind: 'log-overflow', text: expect.stringContaining('dropped 5 ') })
})
