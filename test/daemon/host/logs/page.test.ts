import { appendFileSync, closeSync, openSync, statSync, utimesSync, writeFileSync, writeSync } from 'node:fs'
import { join } from 'node:path'
import { afterEach, beforeEach, describe, expect, it, onTestFinished } from 'vitest'
import { withLog } from '../../../../daemon/host/drivers/index.ts'
import { indexAndRotate } from '../../../../daemon/host/drivers/logs/legacy/direct-log.ts'
import { LogWriter, MAX_LOG_BYTES } from '../../../../daemon/host/drivers/logs/log-writer.ts'
import {
  type LogPage,
  MAX_PAGE_BYTES,
  MIN_PAGE_BYTES,
  type PageRequest,
  pageSchema,
  readPage,
} from '../../../../daemon/host/logs/page.ts'
import { MAX_LOG_LINE } from '../../../../protocol/index.ts'
import { type Lab, lab, quiet } from '../drivers/support.ts'

const SECRET = 'QWERTY\nZXCVB'
const FILLER = `${'x'.repeat(1023)}\n`.repeat(MAX_LOG_BYTES / 1024)

describe('log pagination', () => {
  let place: Lab
  let path: string
  beforeEach(() => {
    place = lab()
    path = join(place.directory, 'app.log')
  })
  afterEach(() => place.close())

  const look = (): Promise<void> => indexAndRotate(path, quiet)
  const write = async (text: string | Buffer, second: number): Promise<void> => {
    appendFileSync(path, text)
    utimesSync(path, second, second)
    await look()
  }
  const page = async (request: Partial<PageRequest> = {}, now = 0): Promise<LogPage> => {
    const defaults = { layer: 'app', cursor: null, since: null, tail: null, until: null, follow: false }
    const context = { redact: (text: string) => text.replaceAll(SECRET, '***'), now }
    const full = { ...defaults, maxBytes: MAX_PAGE_BYTES, ...request }
    return pageSchema.parse(await withLog(path, view => readPage(view!, full, context)))
  }
  const all = async (request: Partial<PageRequest> = {}): Promise<LogPage['lines']> => {
    const { lines, next, end } = await page(request)
    return next < end ? [...lines, ...(await all({ ...request, cursor: next }))] : lines
  }
  const texts = async (request?: Partial<PageRequest>): Promise<string[]> =>
    (await all(request)).map(({ text }) => text)

  it('timestamps each line with the time at which its first byte was written', async () => {
    await write('one\ntw', 10)
    await write('o\r\n\nthree', 20)
    expect(await all()).toEqual([
      { at: 10_000, text: 'one' },
      { at: 10_000, text: 'two' },
      { at: 20_000, text: '' },
      { at: 20_000, text: 'three' },
    ])
  })

  it('starts reading at the `since` time or `tail` lines from the end', async () => {
    await write('a\nb\n', 10)
    await write('c\nd\n', 20)
    await write('e', 30)
    expect(await texts({ since: 15_000 })).toEqual(['c', 'd', 'e'])
    expect(await texts({ since: 31_000 })).toEqual([])
    expect(await texts({ tail: 2 })).toEqual(['d', 'e'])
    expect(await texts({ tail: 0 })).toEqual([])
    expect(await texts({ tail: 99 })).toHaveLength(5)
    expect(await texts({ tail: 4, since: 30_000 })).toEqual(['e'])
  })

  it('preserves timestamps, cursors and redaction of a split secret across a rotation', async () => {
    await write(FILLER, 10)
    const { next: cursor } = await page({ tail: 0 })
    await write('before\nkey QWE', 20)
    expect(statSync(path).size).toBe(0)
    await write('RTY\nZXCVB\n', 30)
    expect(await all({ cursor })).toEqual([
      { at: 20_000, text: 'before' },
      { at: 20_000, text: 'key ***' },
    ])
    expect(await texts({ tail: 3 })).toEqual(['before', 'key ***'])
  })

  it('reports a gap when rotation discards unread output, and omits a line whose start was discarded', async () => {
    await write('first\n', 10)
    const { next: cursor } = await page()
    await write(`${FILLER}QWE`, 20)
    await write(`RTY\n${FILLER}`, 30)
    const { skipped, lines } = await page({ cursor })
    expect([skipped, lines[0]!.text]).toEqual([true, 'x'.repeat(1023)])
  })

  it('reports how many of the requested lines were lost to rotation', async () => {
    const writer = await LogWriter.open(path, true)
    onTestFinished(() => writer.close())
    let written = 0
    const writeLines = async (count: number): Promise<void> => {
      for (const end = written + count; written < end;)
        await writer.write(Buffer.from(`${`${++written}`.padEnd(49_999)}\n`))
    }
    await writeLines(3)
    const { next: cursor, line } = await page({ tail: 1, line: null })
    expect(line).toBe(3)
    await writeLines(1_100)

    const resumed = await page({ cursor, line })
    const firstKept = Number(resumed.lines[0]!.text)
    expect(firstKept).toBeGreaterThan(600)
    expect(resumed).toMatchObject({ skipped: true, rotated: firstKept - 4 })
    expect(await page({ cursor: resumed.next, line: resumed.line })).toMatchObject({ rotated: 0 })
    expect(await page({ line: null })).toMatchObject({ rotated: firstKept - 1 })
    expect(await page({ tail: 2, line: null })).toMatchObject({ rotated: 0, line: written })
  })

  it.each(['new\n', 'new, and longer than the old\n'])(
    'reads the new content %j after the program truncates the log file',
    async text => {
      await write('the old line\n', 10)
      const { next: cursor } = await page()
      writeFileSync(path, text)
      utimesSync(path, 20, 20)
      expect(await page({ cursor })).toMatchObject({ lines: [{ at: 20_000, text: text.trim() }], skipped: false })
    },
  )

  it('skips the sparse hole that a writer without O_APPEND leaves after a rotation', async () => {
    const descriptor = openSync(path, 'w')
    writeSync(descriptor, `${FILLER}before\n`)
    await look()
    writeSync(descriptor, 'after\n')
    closeSync(descriptor)
    await look()
    expect(await texts({ tail: 2 })).toEqual(['before', 'after'])
  })

  it('in follow mode, waits briefly for a newline before returning a partial line', async () => {
    await write('done\nworking', 10)
    const first = await page({ follow: true }, 10_100)
    expect(first.lines.map(({ text }) => text)).toEqual(['done'])
    expect((await page({ follow: true, cursor: first.next }, 10_200)).lines).toEqual([])
    const second = await page({ follow: true, cursor: first.next }, 12_000)
    expect(second.lines.map(({ text }) => text)).toEqual(['working'])
    await write('\nnext\n', 13)
    expect(await texts({ cursor: second.next })).toEqual(['next'])
  })

  it('splits a huge line without breaking a character', async () => {
    const line = `a${'é😀'.repeat(60_000)}`
    await write(`${line}\n`, 10)
    const pieces = await texts()
    expect(pieces.join('')).toBe(line)
    expect(pieces.every(piece => piece.length <= MAX_LOG_LINE && !/\p{Cs}/u.test(piece))).toBe(true)
  })

  it('reads to the end of a log that contains binary output and thousands of empty lines', async () => {
    await write(Buffer.concat([Buffer.alloc(300_000, 0x80), Buffer.alloc(9_000), Buffer.alloc(20_000, '\n')]), 10)
    await write('end\n', 20)
    expect((await texts()).at(-1)).toBe('end')
  })

  it('redacts a secret wherever a page boundary splits it', async () => {
    for (let offset = 0; offset <= SECRET.length + 1; offset++) {
      writeFileSync(path, `${offset}${'.'.repeat(MIN_PAGE_BYTES - offset - 2)}${SECRET} end\n`)
      expect((await texts({ maxBytes: MIN_PAGE_BYTES })).join('')).toMatch(/^\d+\.+\*\*\* end$/)
    }
  })
})
