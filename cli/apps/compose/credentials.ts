// Recognizes credentials by their name or form. Every pattern runs in time linear in the length of the text.
import { parseBoolean } from '../../../protocol/input/text.ts'
import { LIMITS } from '../../../protocol/limits.ts'
import { isMarker } from './values.ts'

/** Joins a command's arguments for pattern matching. Regexes treat it as whitespace (`\s`). */
export const WORD_BREAK = '\u2028'

const SECRET_WORD = /(PASSWORD|PASSWD|PASSPHRASE|SECRETS?|TOKEN|CREDENTIALS?|(API|ACCESS|SECRET|APP|MASTER)KEY)$/
const SHORT_SECRET_WORD = /^(PASS|PWD|PW|KEYS?|SALT|PEPPER|REQUIREPASS|MASTERAUTH)$/
const SECRET_LAST_WORD = /^(AUTH|COOKIE|PIN)$/
/** Matches suffixes such as TTL in TOKEN_TTL, which show that a variable only describes a credential. */
const DESCRIBING_WORD = new RegExp(
  '^(FILE|PATH|DIR|FOLDER|URL|URI|ENDPOINT|HOST|HOSTNAME|PORT|NAME|USER|USERNAME|TTL|LIFETIME|EXPIR.*|IN|MINUTES|' +
    'SECONDS|HOURS|DAYS|TIMEOUT|MIN|MAX|LENGTH|SIZE|LIMIT|TYPE|METHOD|ALGORITHM|ENCRYPTION|PREFIX|HEADER|ENABLED|' +
    'PLUGIN|STDIN|VERSION|TAG|IMAGE|ENV|MODE|LEVEL|TZ|DB|DATABASE|DOMAIN|SERIALIZER|CONVERTER)$',
)
const PATH = /^(?:\.\.?|~)\/[\w./-]*$|^\/[a-z0-9_./-]+$/
export const PRIVATE_KEY: RegExp = /-----BEGIN [A-Z ]{0,32}PRIVATE KEY/
const SECRET_VALUES = [
  PRIVATE_KEY,
  /^(AKIA[0-9A-Z]{16}|gh[opsu]_\w{20,}|github_pat_\w+|glpat-\S+|[rs]k[_-][\w-]{16,}|xox[a-z]-\S+|eyJ[\w-]+\.eyJ\S+)$/,
  /^https:\/\/(hooks\.slack\.com|discord(app)?\.com\/api\/webhooks)\//,
]

const VALUE = `(?<value>(?<=${WORD_BREAK})[^${WORD_BREAK}]+|(?<=")[^"]+|(?<=')[^']+|[^\\s;&"']+)`
/** Patterns whose group `value` is a credential inside longer text. */
const EMBEDDED = [
  /:\/\/[^\s/:@]{0,256}:(?<value>[^\s/,]{1,256}|(?!\d+[/,])[^\s@]{1,256})@/dg,
  /:\/\/(?<value>[\w-]{20,256})@/dg,
  /^\w{1,64}:(?<value>\S{1,256})@(tcp|unix)\(/dg,
  /;\s?(password|pwd)=(?<value>[^;\u2028]+)/dgi,
  new RegExp(`(redis|valkey)-cli\\s(.{0,256}?\\s)??-a\\s["']?${VALUE}`, 'dgs'),
  new RegExp(`(mysql|mariadb)[a-z-]{0,8}\\s(.{0,256}?\\s)??-p["']?${VALUE}`, 'dgs'),
  /(\bBearer |\s(-u|--user)\s["']?[\w.@\0-]{1,64}:)(?!\d+\b|\/\/)(?<value>[^\s"']+)/dg,
  /(?<value>\$(apr1|2[abxy]|argon2id?|[156])\$[\w$./+=,-]{16,})/dg,
]
/** Patterns for a name whose value follows. The value counts only if the name looks like a credential's. */
const NAMED = [
  /(?<![\w.-])(?<name>[\w.-]{1,128})(=|": ?|["']\]? ?=>? ?)["']?/g,
  /(?<=^|\s)--?(?<name>[\w.-]{1,128})\s["']?(?!-)/g,
  /(?<=^|\n)[ \t-]{0,64}(?<name>\w[\w.-]{0,127})(: | = )["']?/g,
]
const NAMED_VALUE = new RegExp(VALUE, 'y')

const wordsOf = (name: string): string[] =>
  name
    .replaceAll(/(?<=[a-z])(?=[A-Z])/g, '_')
    .toUpperCase()
    .match(/[A-Z]+/g) ?? []

export function isCredentialName(name: string): boolean {
  const words = wordsOf(name.slice(-256))
  const last = words.at(-1) ?? ''
  if (name === 'PWD' || DESCRIBING_WORD.test(last) || words.includes('PUBLIC')) return false
  return SECRET_LAST_WORD.test(last) || words.some(word => SECRET_WORD.test(word) || SHORT_SECRET_WORD.test(word))
}

/** Whether a variable's entire value is a credential. */
export function isCredential(name: string, value: string): boolean {
  if (SECRET_VALUES.some(pattern => pattern.test(value))) return true
  return isCredentialName(name) && value !== '' && parseBoolean(value) === undefined && !PATH.test(value)
}

/** Whether a value from outside the Compose file may be written into a release. */
export const isHarmless = (name: string, value: string): boolean =>
  value === '' || (/^(true|false|yes|no|on|off|-?\d{1,5})$/i.test(value) && !isCredentialName(name))

/** Whether a variable is a credential or has one in it. If its value is unknown, only its name can say that it is not. */
export function holdsCredential(name: string, value: string | undefined): boolean {
  if (value !== undefined)
    return value.length > LIMITS.secretValue || isCredential(name, value) || credentialsIn(value).length > 0
  const last = wordsOf(name).at(-1) ?? ''
  return !DESCRIBING_WORD.test(last) || /^(URL|URI|ENDPOINT)$/.test(last)
}

/** Whether a value has a run of letters and digits that looks generated. */
export const looksRandom = (value: string): boolean =>
  (value.match(/[A-Za-z0-9+=]{16,}/g) ?? []).some(run => /\d/.test(run) && /[A-Za-z]/.test(run))

/** Finds the passwords in URLs, connection strings and flags. Returns their ranges, in order and without overlaps. */
function credentialsIn(text: string): [start: number, end: number][] {
  const found = EMBEDDED.flatMap(pattern => [...text.matchAll(pattern)].map(match => match.indices!.groups!.value!))
  for (const pattern of NAMED) {
    let end = 0
    for (const { 0: lead, index, groups } of text.matchAll(pattern)) {
      const [name, start] = [groups!.name!.toLowerCase(), index + lead.length]
      if (start < end || !isCredentialName(name)) continue
      const [value = ''] = Object.assign(NAMED_VALUE, { lastIndex: start }).exec(text) ?? []
      end = start + value.length
      if (isCredential(name, value)) found.push([start, end])
    }
  }
  let end = 0
  return found
    .filter(([start, to]) => !isReference(text.slice(start, to)))
    .sort((a, b) => a[0] - b[0] || b[1] - a[1])
    .flatMap(([start, to]): [number, number][] => {
      const from = Math.max(start, end)
      end = Math.max(end, to)
      return from < to ? [[from, to]] : []
    })
}

/** Whether the text is for a shell to expand, such as `$NAME` or `$(cat file)`. */
const isReference = (text: string): boolean => /^(\$[{(]|\$[A-Za-z_]\w*(\W|$)|`)/.test(text) && !/^\$\w+\$/.test(text)

/** Applies `hide` to the value if it is a credential, or else to each credential inside it. */
export function hideCredentials(name: string, text: string, hide: (credential: string) => string): string {
  if (isMarker(text) ? isCredentialName(name) : isCredential(name, text)) return hide(text)
  let [result, done] = ['', 0]
  for (const [start, end] of credentialsIn(text)) {
    result += text.slice(done, start) + hide(text.slice(start, end))
    done = end
  }
  return result + text.slice(done)
}
