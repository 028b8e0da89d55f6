import * as fc from 'fast-check'
import { describe, expect, it } from 'vitest'
import {
  AUDIT_KINDS,
  type AuditEntryInput,
  type AuditReport,
  auditGenesis,
  createAuditCheck,
  generateKeyPair,
  MAX_AUDIT_LINE_BYTES,
  type Millis,
  nextEntry,
  nodeIdOf,
  readLine,
  type SignedHead,
} from '../../protocol/index.ts'

const node = nodeIdOf(generateKeyPair().publicKey)

const what: fc.Arbitrary<AuditEntryInput> = fc.record({
  kind: fc.constantFrom(...AUDIT_KINDS.filter(kind => kind !== 'log-trimmed')),
  subject: fc.string({ maxLength: 20, unit: 'grapheme' }),
  by: fc.string({ maxLength: 10 }),
  text: fc.string({ maxLength: 40, unit: 'binary' }),
  detail: fc.dictionary(fc.string({ maxLength: 8 }), fc.string({ maxLength: 20 }), { maxKeys: 4 }),
})

interface Log {
  readonly lines: string[]
  readonly heads: SignedHead[]
}

function logOf(whats: readonly AuditEntryInput[], owner = node): Log {
  let tail = { seq: 0, hash: auditGenesis(owner) }
  const lines: string[] = []
  const heads: SignedHead[] = []
  for (const [at, each] of whats.entries()) {
    const next = nextEntry(tail, (1_000 + at) as Millis, each)
    tail = next.tail
    lines.push(next.line)
    heads.push({ ...tail, at: (1_000 + at) as Millis })
  }
  return { lines, heads }
}
const log = (min = 1): fc.Arbitrary<Log> => fc.array(what, { minLength: min, maxLength: 8 }).map(whats => logOf(whats))

function examine(lines: readonly string[], heads: readonly SignedHead[] = []): AuditReport {
  const check = createAuditCheck(node, heads)
  for (const line of lines) check.take(line)
  return check.end()
}

describe('an audit log', () => {
  it('finds no problems in an unmodified audit log', async () => {
    await fc.assert(
      fc.property(log(), ({ lines, heads }) => {
        const report = examine(lines, heads)
        expect(report).toMatchObject({ first: 1, last: lines.length, entries: lines.length, heads: lines.length })
        expect(report.problems).toEqual([])
      }),
    )
  })

  it('truncates oversized fields so that an entry fits the line limit', () => {
    const long = '\u0001'.repeat(5_000)
    const detail = Object.fromEntries(Array.from({ length: 20 }, (_, index) => [`${index}${long}`, long]))
    const { line } = nextEntry({ seq: 0, hash: auditGenesis(node) }, 1 as Millis, {
      kind: 'taint',
      subject: long,
      by: long,
      text: long,
      detail,
    })
    expect(line.length).toBeLessThan(MAX_AUDIT_LINE_BYTES)
    expect(readLine(line).entry?.text).toHaveLength(1_024)
  })

  it('identifies the modified entry after a single-byte change', async () => {
    await fc.assert(
      fc.property(log(), fc.nat(), fc.integer({ min: 1, max: 255 }), ({ lines }, place, flip) => {
        const bytes = Buffer.from(lines.map(line => `${line}\n`).join(''))
        const at = place % bytes.byteLength
        const changed = bytes.subarray(0, at).filter(byte => byte === 10).byteLength + 1
        bytes[at]! ^= flip
        // A change to the final newline is exempt below. It leaves a torn entry, which the file reader handles.
        const { problems } = examine(
          bytes
            .toString()
            .split('\n')
            .filter(line => line !== ''),
        )
        const lastEnd = at === bytes.byteLength - 1
        if (!lastEnd) expect(problems[0]?.entry).toBe(changed)
      }),
      { numRuns: 300 },
    )
  })

  it('detects removed, duplicated and reordered entries', async () => {
    await fc.assert(
      fc.property(log(3), fc.nat(), fc.nat(), ({ lines }, one, other) => {
        const a = one % (lines.length - 1)
        const b = a + 1 + (other % (lines.length - 1 - a))
        if (a > 0) expect(examine(lines.toSpliced(a, 1)).problems[0]?.entry).toBe(a + 1)
        expect(examine(lines.toSpliced(b, 0, lines[a]!)).problems.length).toBeGreaterThan(0)
        expect(examine(lines.with(a, lines[b]!).with(b, lines[a]!)).problems.length).toBeGreaterThan(0)
      }),
    )
  })

  it('reports entries missing from the start of the log unless a "log-trimmed" entry explains the gap', () => {
    const whats = Array.from(
      { length: 4 },
      (): AuditEntryInput => ({ kind: 'taint', subject: '', by: '', text: '', detail: {} }),
    )
    const { lines, heads } = logOf(whats)
    expect(examine(lines.slice(2)).problems).toEqual([
      { entry: 1, problem: 'entries 1 to 2 are missing, and no log-trimmed entry accounts for the gap' },
    ])
    const said = nextEntry(heads[3]!, 5 as Millis, {
      kind: 'log-trimmed',
      subject: '',
      by: '',
      text: 'let go',
      detail: { from: '1', to: '2', hash: heads[1]!.hash },
    })
    expect(examine([...lines.slice(2), said.line], heads)).toMatchObject({ first: 3, last: 5, problems: [] })
  })

  it('detects a truncated log by comparing it with stored hashes of its entries', async () => {
    await fc.assert(
      fc.property(log(2), fc.nat(), ({ lines, heads }, cut) => {
        const left = 1 + (cut % (lines.length - 1))
        expect(examine(lines.slice(0, left)).problems).toEqual([])
        expect(examine(lines.slice(0, left), heads).problems).toMatchObject([{ entry: left + 1 }])
      }),
    )
  })

  it('detects a rewritten and rehashed entry by comparing the log with a previously stored hash', async () => {
    await fc.assert(
      fc.property(fc.array(what, { minLength: 2, maxLength: 8 }), fc.nat(), fc.nat(), (whats, place, kept) => {
        const { heads } = logOf(whats)
        const at = place % whats.length
        const forged = logOf(whats.with(at, { ...whats[at]!, text: `${whats[at]!.text}x` }))
        expect(examine(forged.lines).problems).toEqual([])
        const head = heads[at + (kept % (whats.length - at))]!
        expect(examine(forged.lines, [head]).problems).toMatchObject([
          { entry: head.seq, problem: expect.stringContaining('was rewritten') },
        ])
      }),
    )
  })

  it('rejects a log written by another node', () => {
    const other = logOf(
      [{ kind: 'started', subject: '', by: '', text: '', detail: {} }],
      nodeIdOf(generateKeyPair().publicKey),
    )
    expect(examine(other.lines).problems).toMatchObject([{ entry: 1 }])
  })

  it('never throws on arbitrary input', async () => {
    await fc.assert(
      fc.property(fc.array(fc.string({ unit: 'binary' })), lines => {
        examine(lines)
      }),
    )
  })
})
