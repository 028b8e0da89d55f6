// The syntax of env files, as Compose reads them.
import { FleetError } from '../../../protocol/errors.ts'

const MAX_ENTRIES = 4_096
const NAME = /(?:export[ \t]+)?([\p{L}\p{N}_.[\]-]{1,1024})[ \t\u00a0]*(?:([=:])[ \t\u00a0]*|$)/muy
const RAW_NAME = /([^\s=]{1,1024})(?:(=)|$)/my
const ESCAPES: Readonly<Record<string, string>> = {
  ...{ a: '\x07', b: '\b', f: '\f', n: '\n', r: '\r', t: '\t', v: '\v' },
  ...{ $: '$$', '"': '"', '\\': '\\' },
}

export interface Entry {
  readonly name: string
  /** The value, with its variables still to be expanded. Undefined for a line with only a name. */
  readonly template: string | undefined
  readonly place: string
}

const literal = (text: string): string => text.split('$').join('$$')

/** With `isRaw`, a value is the rest of its line, as for `docker run --env-file`. */
export function* entriesOf(file: string, text: string, isRaw = false): Iterable<Entry> {
  const lineEnd = (from: number): number => (text.includes('\n', from) ? text.indexOf('\n', from) : text.length)
  let [at, line, count] = [0, 1, 0]
  const skipTo = (end: number): void => {
    for (; at < end; at++) if (text[at] === '\n') line += 1
  }
  const mistake = (cause: string): FleetError => new FleetError('bad-input', `${file}:${line}: ${cause}`)
  while (at < text.length) {
    if (text[at] === '#' || text[at]!.trim() === '') {
      skipTo(text[at] === '#' ? lineEnd(at) : at + 1)
      continue
    }
    if (++count > MAX_ENTRIES) throw mistake(`the file has more than ${MAX_ENTRIES} variables`)
    const [lead, name, sign] = Object.assign(isRaw ? RAW_NAME : NAME, { lastIndex: at }).exec(text) ?? []
    if (lead === undefined || name === undefined) throw mistake('expected NAME=VALUE')
    at += lead.length
    const quote = !isRaw && `"'`.includes(text[at] ?? ' ') ? text[at] : undefined
    const end = quote === undefined ? lineEnd(at) : endOfQuote(text, at)
    if (end === undefined) throw mistake('the quote is never closed')
    const written = text.slice(at, end)
    const template = isRaw ? literal(written) : templateOf(written, quote)
    // Bytes in another encoding do no harm in a comment.
    if (template.includes('\ufffd'))
      throw mistake('the value has U+FFFD, a sign of another encoding; save the file as UTF-8')
    yield { name, place: `${file}:${line}`, template: sign === undefined ? undefined : template }
    skipTo(end)
  }
}

function endOfQuote(text: string, start: number): number | undefined {
  for (let at = start + 1; at < text.length; at += text[at] === '\\' ? 2 : 1)
    if (text[at] === text[start]) return at + 1
  return undefined
}

function templateOf(written: string, quote: string | undefined): string {
  if (quote === undefined) return written.split(' #', 1)[0]!.trimEnd()
  const inside = written.slice(1, -1)
  if (quote === "'") return literal(inside.replaceAll("\\'", "'"))
  return inside.replaceAll(/\\(?:0([0-3][0-7]{2})|(.))/gs, (kept, octal: string | undefined, letter: string) =>
    octal === undefined ? (ESCAPES[letter] ?? kept) : String.fromCharCode(Number.parseInt(octal, 8)),
  )
}
