import { nearest } from '../../../protocol/index.ts'
import { ALL_OPTIONS, flagOf } from '../options.ts'
import { ALL_KEYS, KEYS, type KeyName, quoted, type Report, type Setting } from './keys.ts'

export interface AgentFlags {
  readonly settings: Setting[]
  /** The values of -config-file and -config-dir, in order. Serf takes a file or a directory for either. */
  readonly paths: string[]
  /** fleetd's own flags: those after `--`. */
  readonly rest: string[]
  help: boolean
}

const FLAGS = new Map(ALL_KEYS.flatMap(([key, { flag }]) => (flag === undefined ? [] : [[flag, key] as const])))
const PATH_FLAGS = ['config-file', 'config-dir']

/** Parses flags as Go does: one dash or two, `-flag value` or `-flag=value`, and `-switch` or `-switch=false`. */
export function parseFlags(argv: readonly string[], { problems }: Report): AgentFlags {
  const flags: AgentFlags = { settings: [], paths: [], rest: [], help: false }
  const words = [...argv]
  let previous = '"agent"'
  for (let word = words.shift(); word !== undefined && word !== '--'; word = words.shift()) {
    const [, name, attached] = /^--?([^-=][^=]*)(?:=(.*))?$/s.exec(word) ?? []
    if (name === undefined) {
      // Do not echo the argument: it may be a secret key that a stray space has separated from its flag.
      problems.push(
        `unexpected argument after ${previous}; quote values that contain spaces, and write boolean flags as -flag=false`,
      )
      continue
    }
    const key = FLAGS.get(name)
    if (name === 'h' || name === 'help') flags.help = true
    else if (name === 'check-config' || name === 'version') flags.rest.push(`-${word.replace(/^--/, '-')}`)
    else if (key === undefined && !PATH_FLAGS.includes(name)) {
      problems.push(unknownFlag(name))
      if (attached === undefined && words[0]?.startsWith('-') === false) words.shift()
      continue
    } else {
      const text = attached ?? (key !== undefined && KEYS[key].kind === 'switch' ? 'true' : words.shift())
      if (text === undefined) problems.push(`-${name}: expected a value`)
      else if (key === undefined) flags.paths.push(text)
      else flags.settings.push(...settingOf(key, text, `-${name}`, problems))
    }
    previous = `-${name}`
  }
  flags.rest.push(...words)
  // If a single-valued flag is repeated, keep only its last value, even if that is empty or false.
  const counts = ({ key }: Setting, at: number): boolean =>
    ['list', 'tags'].includes(KEYS[key].kind) || !flags.settings.slice(at + 1).some(later => later.key === key)
  return { ...flags, settings: flags.settings.filter(counts) }
}

function settingOf(key: KeyName, text: string, where: string, problems: string[]): Setting[] {
  const refuse = (expected: string): Setting[] => {
    problems.push(`${where}: expected ${expected}, found ${quoted(text)}`)
    return []
  }
  switch (KEYS[key].kind) {
    case 'switch':
      if (!/^([01tf]|true|false)$/i.test(text)) return refuse('true or false')
      return [{ key, where, value: /^[1t]/i.test(text) }]
    case 'number':
      return /^[+-]?\d+$/.test(text) ? [{ key, where, value: Number(text) }] : refuse('a whole number')
    case 'tags': {
      const equals = text.indexOf('=')
      return equals < 1
        ? refuse('key=value')
        : [{ key, where, tag: text.slice(0, equals), value: text.slice(equals + 1) }]
    }
    default:
      return [{ key, where, value: text }]
  }
}

function unknownFlag(name: string): string {
  // If a flag and its value were quoted as one argument, omit the value from the message, since it may be secret.
  const [flag = '', value] = name.split(/\s/)
  const unknown = `unknown flag ${quoted(`-${flag}`)}`
  if (value !== undefined) return `${unknown}: the argument contains a space; write -flag=value`
  if (
    flag === 'config' ||
    ALL_OPTIONS.some(({ key }) => [flagOf(key), `--no${flagOf(key).slice(1)}`].includes(`--${flag}`))
  )
    return `${unknown}; fleetd's own flags go after "--": fleetd agent ... -- --${flag}`
  const near = nearest(flag, [...FLAGS.keys(), ...PATH_FLAGS])
  return `${unknown}; ${near === undefined ? 'see "fleetd agent -help"' : `did you mean -${near}?`}`
}
