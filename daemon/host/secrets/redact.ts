import type { Evidence } from '../../../protocol/index.ts'
import { MIN_REDACTED_LENGTH } from '../../../protocol/index.ts'
import { disguisesOf } from './encodings.ts'

const MARKER = '[redacted]'
/** A shorter pattern is replaced only where it is not part of a longer word. */
const MIN_INSIDE_WORD = 8
/**
 * Text is often the tail of a file or one read of it. This much of a value is recognized where the text cuts it off.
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

/**
 * Replaces values in one pass over the text, however many there are: patterns are looked up by their first characters.
 */
export class Redactor {
  private readonly byStart = new Map<number, Set<string>>()
  private readonly byEnd = new Map<number, Set<string>>()
  /** A filter by hash: whether any pattern starts or ends with these characters. Allocated with the first value. */
  private filter: Uint8Array | undefined

  /** A value is never forgotten: it may still be in a log when it is no longer stored. */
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
    /** The text before this is in `pieces`. Matches that overlap share one marker. */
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

  /** Where the longest pattern that starts at `at` ends, if that is after `done`. */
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

  /** Whether the text before `end` is the rest of a pattern whose start was cut off. */
  private endsCutValue(text: string, end: number, hash: number): boolean {
    if (end < MIN_CUT_LENGTH) return false
    for (const pattern of this.byEnd.get(hash) ?? [])
      if (pattern.length > end && pattern.endsWith(text.slice(0, end))) return true
    return false
  }
}

/**
 * Leaves out the content of changed files that hold a secret, such as a configuration file that the program generated.
 * Evidence is copied to hosts of any group.
 */
export function withoutSecrets(evidence: Evidence, redact: (text: string) => string): Evidence {
  if (evidence.drift === null) return evidence
  const differences = evidence.drift.differences.map(difference => {
    const text = Buffer.from(difference.content ?? '', 'base64').toString()
    return redact(text) === text ? difference : { path: difference.path, what: difference.what }
  })
  return { ...evidence, drift: { ...evidence.drift, differences } }
}
