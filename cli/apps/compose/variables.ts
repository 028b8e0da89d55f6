// The variables that a Compose file can use. Shell variables take precedence over those from env files.
import { FleetError } from '../../../protocol/errors.ts'
import { type Credentials, isCredential } from './credentials.ts'
import { interpolate } from './interpolate.ts'

export interface Text {
  readonly value: string
  /** Where the value is defined, as `FILE:LINE`. */
  readonly place: string
  /** The referenced variables that are not set (`unset`), and those that came from the shell (`fromShell`). */
  readonly unset: readonly string[]
  readonly fromShell: readonly string[]
}

const ENTRY =
  /(?:export[ \t]+)?([\w.[\]-]+)[ \t]*(?:[=:][ \t]*(?:"((?:[^"\\]|\\.)*)"|'((?:[^'\\]|\\.)*)'|([^\n]*))|$)/msy
const BLANK = /(?:\s|#[^\n]*)*/y
const ESCAPES: Readonly<Record<string, string>> = { n: '\n', r: '\r', t: '\t', $: '$$', '"': '"', '\\': '\\' }

export class Variables {
  constructor(
    private readonly shell: NodeJS.ProcessEnv,
    private readonly credentials: Credentials,
    private readonly defined: ReadonlyMap<string, Text> = new Map(),
  ) {}

  /** Returns a copy with the variables in `more` added. Existing variables take precedence. */
  with(more: ReadonlyMap<string, Text>): Variables {
    return new Variables(this.shell, this.credentials, new Map([...more, ...this.defined]))
  }

  get(name: string): Text | undefined {
    const value = Object.hasOwn(this.shell, name) ? this.shell[name] : undefined
    return value === undefined ? this.defined.get(name) : { value, place: 'the shell', unset: [], fromShell: [name] }
  }

  /**
   * Expands the variables in a template. A variable that holds a credential expands to a marker instead of its value.
   */
  expand(template: string, place: string): Text {
    if (template.includes('\0')) throw new FleetError('bad-input', `${place}: the value has a NUL character; remove it`)
    const unset: string[] = []
    const fromShell: string[] = []
    const use = (name: string, value: string | undefined): string => {
      const given = this.get(name)
      if (isCredential(name, value))
        return value === undefined
          ? this.credentials.addUnset(name)
          : this.credentials.add({
              name,
              value,
              origin: `the value of ${name} in ${given?.value ? given.place : place}`,
            })
      unset.push(...(value === undefined ? [name] : (given?.unset ?? [])))
      fromShell.push(...(given?.fromShell ?? []))
      return value ?? ''
    }
    return {
      value: interpolate(template, { place, lookUp: name => this.get(name)?.value, use }),
      place,
      unset,
      fromShell,
    }
  }

  /** Parses an env file. A value may refer to this object's variables and to earlier lines of the file. */
  parse(file: string, text: string, isRaw = false): Map<string, Text> {
    const found = new Map<string, Text>()
    const known = new Map(this.defined)
    const scope = new Variables(this.shell, this.credentials, known)
    for (const { name, template, place } of entriesOf(file, text, isRaw)) {
      const value = template === undefined ? scope.get(name) : scope.expand(template, place)
      if (value === undefined) continue
      found.set(name, value)
      if (!this.defined.has(name)) known.set(name, value)
    }
    return found
  }
}

const literal = (text: string): string => text.split('$').join('$$')

function* entriesOf(
  file: string,
  text: string,
  isRaw: boolean,
): Iterable<{ name: string; template: string | undefined; place: string }> {
  const matchAt = (pattern: RegExp, at: number) => Object.assign(pattern, { lastIndex: at }).exec(text)
  let line = 1
  for (let at = 0; ; ) {
    const blank = matchAt(BLANK, at)![0]
    at += blank.length
    line += blank.split('\n').length - 1
    if (at >= text.length) return
    const place = `${file}:${line}`
    const [whole, name, double, single, plain] = matchAt(isRaw ? /([^\s=]+)(?:=()()([^\n]*))?/y : ENTRY, at) ?? []
    if (whole === undefined || name === undefined) throw new FleetError('bad-input', `${place}: expected NAME=VALUE`)
    if (!isRaw && /^["']/.test(plain ?? '')) throw new FleetError('bad-input', `${place}: the quote is never closed`)
    yield { name, place, template: isRaw ? plain && literal(plain) : templateOf(double, single, plain) }
    at += whole.length
    line += whole.split('\n').length - 1
  }
}

function templateOf(double?: string, single?: string, plain?: string): string | undefined {
  if (double !== undefined) return double.replaceAll(/\\(.)/gs, (kept, letter: string) => ESCAPES[letter] ?? kept)
  return single === undefined ? plain?.split(' #')[0]?.trimEnd() : literal(single.replaceAll("\\'", "'"))
}
