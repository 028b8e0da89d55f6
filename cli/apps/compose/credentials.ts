// Replaces each credential with a marker, so that no later step can write or print its value.
import { parseBoolean } from '../../../protocol/input/text.ts'

/**
 * Matches a marker, the placeholder for a credential: its index between two NULs. Input that contains a NUL is
 * rejected, so input cannot imitate a marker.
 */
export const MARKER: RegExp = /\0(\d+)\0/g
/** The separator used to join a command's arguments for pattern matching. Regexes treat it as whitespace (`\s`). */
export const WORD_BREAK = '\u2028'

const SECRET_WORD = /(PASSWORD|PASSWD|PASSPHRASE|SECRETS?|TOKEN|CREDENTIALS?|(API|ACCESS|SECRET|APP|MASTER)KEY)$/
const SHORT_SECRET_WORD = /^(PASS|PWD|PW|KEYS?|SALT|PEPPER|REQUIREPASS|MASTERAUTH)$/
const SECRET_LAST_WORD = /^(AUTH|COOKIE)$/
/** Matches suffixes such as TTL in TOKEN_TTL, which show that a variable only describes a credential. */
const DESCRIBING_WORD = new RegExp(
  '^(FILE|PATH|DIR|URL|URI|ENDPOINT|HOST|PORT|NAME|USER|USERNAME|TTL|LIFETIME|EXPIR.*|IN|MINUTES|SECONDS|HOURS|DAYS|' +
    'TIMEOUT|MIN|MAX|LENGTH|SIZE|LIMIT|TYPE|METHOD|ALGORITHM|ENCRYPTION|PREFIX|HEADER|ENABLED|PLUGIN|STDIN)$',
)
const PATH = /^(?:\.\.?|~)\/[\w./-]*$|^\/[a-z0-9_./-]+$/
const SECRET_VALUES = [
  /-----BEGIN [A-Z ]*PRIVATE KEY/,
  /^(AKIA[0-9A-Z]{16}|gh[opsu]_\w{20,}|github_pat_\w+|glpat-\S+|[rs]k[_-][\w-]{16,}|xox[a-z]-\S+|eyJ[\w-]+\.eyJ\S+)$/,
  /^https:\/\/(hooks\.slack\.com|discord(app)?\.com\/api\/webhooks)\//,
]

const VALUE = `(?<value>(?<=${WORD_BREAK})[^${WORD_BREAK}]+|(?<=")[^"]+|(?<=')[^']+|[^\\s;&"']+)`
/**
 * Patterns that find credentials inside longer text. If a pattern captures a `name`, the match counts only when that
 * name looks like a credential's.
 */
const EMBEDDED = [
  /(?<=:\/\/[^\s/:@]{0,256}:)(?<value>[^\s/,]{1,1024}|(?!\d+[/,])[^\s@]{1,1024})(?=@)/g,
  /(?<=:\/\/)(?<value>[\w-]{20,})(?=@)/g,
  /(?<=^\w{1,64}:)(?<value>\S+)(?=@(tcp|unix)\()/g,
  /(?<=;\s?(?<name>password|pwd)=)(?<value>[^;\u2028]+)/gi,
  new RegExp(`(?<=(?<![\\w.-])(?<name>[\\w.-]{1,128})(=|": ?)["']?)${VALUE}`, 'g'),
  new RegExp(`(?<=(^|\\s)--?(?<name>[\\w.-]{1,128})\\s["']?)(?!-)${VALUE}`, 'g'),
  new RegExp(`(?<=(redis|valkey)-cli\\s(.{0,256}\\s)?-a\\s["']?)${VALUE}`, 'gs'),
  new RegExp(`(?<=(mysql|mariadb)[a-z-]{0,8}\\s(.{0,256}\\s)?-p["']?)${VALUE}`, 'gs'),
  /(?<=\bBearer |\s(-u|--user)\s["']?[\w.@-]{1,64}:)(?!\d+\b|\/\/)(?<value>[^\s"']+)/g,
]

const wordsOf = (name: string): string[] =>
  name
    .replaceAll(/(?<=[a-z])(?=[A-Z])/g, '_')
    .toUpperCase()
    .match(/[A-Z]+/g) ?? []

function isCredentialName(name: string): boolean {
  const words = wordsOf(name)
  const last = words.at(-1) ?? ''
  if (name === 'PWD' || DESCRIBING_WORD.test(last) || words.includes('PUBLIC')) return false
  return SECRET_LAST_WORD.test(last) || words.some(word => SECRET_WORD.test(word) || SHORT_SECRET_WORD.test(word))
}

/** Whether a variable's entire value is a credential. `value` is undefined if the variable is not set. */
export function isCredential(name: string, value: string | undefined): boolean {
  if (value === undefined) return isCredentialName(name)
  if (SECRET_VALUES.some(pattern => pattern.test(value))) return true
  return isCredentialName(name) && value !== '' && parseBoolean(value) === undefined && !PATH.test(value)
}

export const hasMarker = (text: string): boolean => text.includes('\0')
export const isMarker = (text: string): boolean => /^\0\d+\0$/.test(text)
export const escapeRegExp = (text: string): string => text.replaceAll(/[\\^$.*+?()[\]{}|]/g, '\\$&')

export interface Credential {
  /** The suggested name of the secret that will store this credential. */
  readonly name: string
  /** The credential's value, used to detect duplicates. It is `${NAME}` if the value is unknown. */
  readonly value: string
  /** Tells the user where to find the credential's value, such as a file and line. */
  readonly origin: string
  /** The path of a file whose entire content is the credential, if there is one. */
  readonly file?: string
}

export class Credentials {
  readonly #all: Credential[] = []

  /** Registers a credential, and returns the marker that replaces its value. */
  add(credential: Credential): string {
    if (isMarker(credential.value)) return credential.value
    const value = this.replace(credential.value, inner => inner.value)
    const name = credential.name.replaceAll(/\W+/g, '_').replace(/^(?=\d)/, '_')
    return `\0${this.#all.push({ ...credential, name, value }) - 1}\0`
  }

  /**
   * Registers a credential whose variable is unset, so the user must choose its value. Returns the placeholder that
   * stands for the credential in text.
   */
  addUnset(name: string): string {
    return this.add({ name, value: `\${${name}}`, origin: `${name} is not set; choose a value` })
  }

  of(marker: string): Credential {
    return this.#all[Number(marker.slice(1, -1))]!
  }

  replace(text: string, by: (credential: Credential) => string): string {
    return text.replaceAll(MARKER, marker => by(this.of(marker)))
  }

  /** Replaces passwords in URLs, connection strings and flags with markers. Skips shell references such as `$NAME`. */
  markInside(text: string, owner: string, place: string): string {
    const mark = (value: string, ...match: unknown[]): string => {
      const { name } = match.at(-1) as { name?: string }
      if (/^\$[{(]?[A-Za-z_]/.test(value) || (name !== undefined && !isCredential(name.toLowerCase(), value)))
        return value
      return this.add({ name: `${owner}_PASSWORD`, value, origin: `the password at ${place}` })
    }
    return EMBEDDED.reduce((marked, pattern) => marked.replaceAll(pattern, mark), text)
  }

  /**
   * Replaces other occurrences of known credential values with markers. A value that could be an ordinary word is only
   * replaced after a password flag such as -p.
   */
  markCopies(text: string, ordinary: ReadonlySet<string>): string {
    return this.#all.reduce((marked, { value }, at) => {
      if (!marked.includes(value) || /^(\$\{\w+\}|\d{1,5})$/.test(value)) return marked
      const isDistinct = value.length >= 8 && !/^[a-z]{1,11}$/.test(value) && !ordinary.has(value)
      const before = isDistinct ? '(?<![A-Za-z0-9])|(?<=\\s-p)' : `(?<=\\s-[apPw]\\s?["']?)`
      return marked.replaceAll(new RegExp(`(?:${before})${escapeRegExp(value)}(?![A-Za-z0-9])`, 'g'), `\0${at}\0`)
    }, text)
  }
}
