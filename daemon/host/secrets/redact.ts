import { type Evidence, MIN_REDACTED_LENGTH } from '../../../protocol/index.ts'
import { disguisesOf } from './encodings.ts'

const MARKER = '[redacted]'
/** The minimum length at which a pattern is redacted even inside a longer word. */
const MIN_INSIDE_WORD = 8
/**
 * The minimum length of a partial secret that is redacted at the start or end of the text. The text is often only an
 * excerpt of a file, so it can cut a secret in two.
 */
const MIN_CUT_LENGTH = 10
const HASH_BITS = 16

const isWordCharacter = (character: string | undefined): boolean => /[\p{L}\p{N}]/u.test(character ?? '')

/** Hashes the `MIN_REDACTED_LENGTH` characters at `at`. */
function hashAt(text: string, at: number): number {
  let hash = 0
  for (let offset = 0; offset < MIN_REDACTED_LENGTH; offset++)
    hash = Math.imul(hash ^ text.charCodeAt(at + offset), 0x9e3779b1)
  return hash >>> (32 - HASH_BITS)
}

/** Redacts any number of secret values in one pass over the text, by looking patterns up by their first characters. */
export class Redactor {
  private readonly byStart = new Map<number, Set<string>>()
  private readonly byEnd = new Map<number, Set<string>>()
  /**
   * Rules out most text positions quickly. An entry is 1 if its index is the `hashAt` of some pattern's first or last
   * characters. The array is allocated on first use.
   */
  private filter: Uint8Array | undefined

  /** Adds a secret value to redact. Values are never removed, because a deleted secret may still appear in a log. */
  add(value: string): void {
    if (value.length < MIN_REDACTED_LENGTH) return
    this.filter ??= new Uint8Array(2 ** HASH_BITS)
    for (const pattern of new Set([value, ...disguisesOf(value)])) {
      if (pattern.length < MIN_REDACTED_LENGTH) continue
      this.index(this.byStart, hashAt(pattern, 0), pattern)
      this.index(this.byEnd, hashAt(pattern, pattern.length - MIN_REDACTED_LENGTH), pattern)
    }
  }

  redact(text: string): string {
    const { filter } = this
    if (filter === undefined) return text
    let pieces: string[] = []
    /** The offset up to which the text has been copied to `pieces`. Overlapping matches share one marker. */
    let done = 0
    for (let at = 0; at + MIN_REDACTED_LENGTH <= text.length; at++) {
      const hash = hashAt(text, at)
      if (filter[hash] === 0) continue
      if (at + MIN_REDACTED_LENGTH > done && this.endsCutValue(text, at + MIN_REDACTED_LENGTH, hash)) {
        pieces = [MARKER]
        done = at + MIN_REDACTED_LENGTH
      }
      const end = this.matchEnd(text, at, hash, done)
      if (end === undefined) continue
      if (at >= done) pieces.push(text.slice(done, at), MARKER)
      done = end
    }
    return done === 0 ? text : pieces.join('') + text.slice(done)
  }

  private index(patterns: Map<number, Set<string>>, hash: number, pattern: string): void {
    patterns.set(hash, (patterns.get(hash) ?? new Set<string>()).add(pattern))
    this.filter![hash] = 1
  }

  /** Returns the end offset of the longest match that starts at `at`, or undefined if none extends past `done`. */
  private matchEnd(text: string, at: number, hash: number, done: number): number | undefined {
    let longest = done
    for (const pattern of this.byStart.get(hash) ?? []) {
      const end = Math.min(at + pattern.length, text.length)
      if (end <= longest) continue
      const isMatch =
        end - at < pattern.length
          ? end - at >= MIN_CUT_LENGTH && pattern.startsWith(text.slice(at))
          : text.startsWith(pattern, at) &&
            (pattern.length >= MIN_INSIDE_WORD || !(isWordCharacter(text[at - 1]) || isWordCharacter(text[end])))
      if (isMatch) longest = end
    }
    return longest > done ? longest : undefined
  }

  /** Whether the first `end` characters are the tail of a secret, as when an excerpt starts in the middle of one. */
  private endsCutValue(text: string, end: number, hash: number): boolean {
    if (end < MIN_CUT_LENGTH) return false
    for (const pattern of this.byEnd.get(hash) ?? [])
      if (pattern.length > end && pattern.endsWith(text.slice(0, end))) return true
    return false
  }
}

/**
 * Strips from evidence the content of any changed file that contains a secret, such as a generated configuration file.
 * This is needed because evidence is copied to hosts of any group.
 */
export function withoutSecrets(evidence: Evidence, redact: (text: string) => string): Evidence {
  if (evidence.drift === null) return evidence
  const differences = evidence.drift.differences.map(difference => {
    const text = Buffer.from(difference.content ?? '', 'base64').toString()
    return redact(text) === text ? difference : { path: difference.path, what: difference.what }
  })
  return { ...evidence, drift: { ...evidence.drift, differences } }
}
