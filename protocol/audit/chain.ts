import type { Digest, Millis, NodeId } from '../identity/ids.ts'
import { sha256 } from '../identity/keys.ts'
import { type AuditEntry, type AuditEntryInput, type ReadLine, readLine, sealEntry } from './entry.ts'

/** The newest entry of a log; seq 0 means that the log is empty. */
export interface AuditTail {
  readonly seq: number
  readonly hash: Digest
}

/** The `previous` hash of a node's first entry. It binds the log to that node. */
export const auditGenesis = (node: NodeId): Digest => sha256(Buffer.from(`fleetd/audit/1\n${node}`))

/**
 * Builds the log line that follows `tail`, and returns it with the new tail. Overlong text is truncated instead of
 * rejected.
 */
export function nextEntry(tail: AuditTail, at: Millis, what: AuditEntryInput): { line: string; tail: AuditTail } {
  const entry: AuditEntry = {
    seq: tail.seq + 1,
    at,
    kind: what.kind,
    subject: what.subject.slice(0, 256),
    by: what.by.slice(0, 512),
    text: what.text.slice(0, 1024),
    detail: Object.fromEntries(
      Object.entries(what.detail)
        .slice(0, 16)
        .map(([key, value]) => [key.slice(0, 32), value.slice(0, 512)]),
    ),
    previous: tail.hash,
  }
  const { line, hash } = sealEntry(entry)
  return { line, tail: { seq: entry.seq, hash } }
}

/** What is wrong with a log, and at which entry. */
export interface AuditProblem {
  readonly entry: number
  readonly problem: string
}

/** A node's signed claim that entry `seq` of its log has this hash. */
export interface SignedHead extends AuditTail {
  readonly at: Millis
}

export interface AuditReport {
  /** The numbers of the oldest and newest entries present; 0 if there are none. */
  readonly first: number
  readonly last: number
  /** The number of intact entries. */
  readonly entries: number
  /** The number of signed heads that were compared with the log. */
  readonly heads: number
  /** The problems in the order in which they were found, up to `MAX_PROBLEMS`. */
  readonly problems: readonly AuditProblem[]
}

/** Examines a log line by line. */
export interface AuditCheck {
  take(line: string): ReadLine
  end(): AuditReport
}

/** The maximum number of problems reported for one log. */
const MAX_PROBLEMS = 64

/**
 * Verifies a node's audit log. The hash chain reveals changed, removed and reordered entries; the signed heads that
 * peers stored reveal a log that was truncated or rewritten as a whole. Entries may be missing at the start only if a
 * `log-trimmed` entry accounts for them.
 */
export function createAuditCheck(node: NodeId, heads: readonly SignedHead[]): AuditCheck {
  const problems: AuditProblem[] = []
  const signed = new Map<number, SignedHead[]>()
  for (const head of heads) signed.set(head.seq, [...(signed.get(head.seq) ?? []), head])
  let first: AuditEntry | undefined
  let last: AuditEntry | undefined
  let entries = 0
  let compared = 0
  /** Damaged lines since the last intact entry. */
  let broken: ReadLine[] = []
  /** The hash of the last intact entry. */
  let tip: Digest | undefined
  const trimmed = new Map<number, string>()

  const report = (entry: number, problem: string): void => {
    if (problems.length < MAX_PROBLEMS) problems.push({ entry, problem })
  }
  const DAMAGED = 'the entry was modified: its content does not match its hash'
  const span = (from: number, to: number): string => (from === to ? `entry ${from} is` : `entries ${from} to ${to} are`)

  /** Checks that an intact entry links to the one before it. */
  const checkLink = (entry: AuditEntry): void => {
    if (first === undefined && broken.length === 0) {
      if (entry.seq === 1 && entry.previous !== auditGenesis(node))
        report(1, "the first entry does not belong to this node: the log is another node's or was replaced")
      return
    }
    const expected = last === undefined ? undefined : last.seq + 1
    if (broken.length > 0) {
      const begun = Math.max(
        1,
        broken.reduce((sum, line) => sum + line.begun, 0),
      )
      const from = expected ?? Math.max(1, entry.seq - begun)
      report(from, DAMAGED)
      if (entry.seq - from > begun) report(from + 1, `${span(from + 1, entry.seq - 1)} missing or damaged`)
      const links = broken.at(-1)!
      if (entry.seq - from === 1 && broken.length === 1 && ![links.stated, links.actual].includes(entry.previous))
        report(entry.seq, `the entry does not link to the hash of entry ${from}: the hash chain is broken`)
      return
    }
    if (expected === undefined) return
    if (entry.seq > expected) report(expected, `${span(expected, entry.seq - 1)} missing`)
    else if (entry.seq < expected)
      report(entry.seq, `the entry comes after entry ${expected - 1}: out of order or duplicated`)
    else if (entry.previous !== tip)
      report(entry.seq, `the entry does not link to the hash of entry ${entry.seq - 1}: one of the two was replaced`)
  }

  return {
    take(line) {
      const read = readLine(line)
      const { entry } = read
      if (entry === undefined) {
        broken.push(read)
        return read
      }
      checkLink(entry)
      broken = []
      for (const head of signed.get(entry.seq) ?? []) {
        compared += 1
        if (head.hash !== read.actual)
          report(
            entry.seq,
            `the entry differs from the one that this node signed at ${timeOf(head.at)} (hash ${head.hash.slice(0, 12)}): the log was rewritten`,
          )
      }
      if (entry.kind === 'log-trimmed') trimmed.set(Number(entry.detail.to), entry.detail.hash ?? '')
      entries += 1
      first ??= entry
      last = entry
      tip = read.actual
      return read
    },
    end() {
      const end = last?.seq ?? 0
      if (broken.length > 0) report(end + 1, DAMAGED)
      if (first !== undefined && first.seq > 1 && trimmed.get(first.seq - 1) !== first.previous)
        report(1, `${span(1, first.seq - 1)} missing, and no log-trimmed entry accounts for the gap`)
      // Report a truncation only once, using the newest signed head that points past the end of the log.
      const beyond = heads.filter(head => head.seq > end).sort((a, b) => b.seq - a.seq)[0]
      if (beyond !== undefined && beyond.seq > end + broken.length)
        report(
          end + broken.length + 1,
          `the log was truncated: this and all later entries are missing, although a signed checkpoint shows that the log had reached entry ${beyond.seq} at ${timeOf(beyond.at)}`,
        )
      return { first: first?.seq ?? 0, last: end, entries, heads: compared, problems }
    },
  }
}

const timeOf = (at: Millis): string => new Date(at).toISOString()
