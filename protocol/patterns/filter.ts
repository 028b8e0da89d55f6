import { setImmediate as nextTurn } from 'node:timers/promises'
import { FleetError } from '../errors.ts'
import { LIMITS } from '../limits.ts'
import { matchByBacktracking } from './backtracking.ts'
import { matcherOf } from './re2.ts'

const TURN_MS = 10

type Tags = Readonly<Record<string, string>>

/** A pattern, and a function that returns the item's text to test. The whole text must match. */
export type Condition<T> = readonly [pattern: string, textOf: (item: T) => string]

export type PatternFilter<T> = (items: readonly T[], signal?: AbortSignal) => Promise<readonly T[]>

/** Returns a tag's value for pattern matching. A missing tag counts as the empty string. */
export const tagOf = (tags: Tags, key: string): string => (Object.hasOwn(tags, key) ? tags[key]! : '')

export const tagConditions = <T extends { readonly tags: Tags }>(patterns: Tags): Condition<T>[] =>
  Object.entries(patterns).map(([key, pattern]) => [pattern, ({ tags }) => tagOf(tags, key)])

/**
 * Compiles a filter that keeps the items that meet every condition. Patterns use RE2, as they do on hosts. A pattern
 * that RE2 rejects, such as a look-ahead, runs on JavaScript's engine with a time limit. Throws `bad-input` if a
 * pattern is invalid in both.
 */
export async function compileFilter<T>(conditions: readonly Condition<T>[]): Promise<PatternFilter<T>> {
  const filters: PatternFilter<T>[] = []
  for (const condition of conditions) {
    filters.push(await compileCondition(condition))
    await nextTurn()
  }
  return async (items, signal) => {
    let kept = items
    for (const filter of filters) kept = await filter(kept, signal)
    return kept
  }
}

async function compileCondition<T>([pattern, textOf]: Condition<T>): Promise<PatternFilter<T>> {
  const matches = await matcherOf([pattern], LIMITS.tagPattern).catch(refusal => assertJavaScript(pattern, refusal))
  return async (items, signal) => {
    const values = [...new Set(items.map(textOf))]
    const matched = new Set(
      await (matches === undefined
        ? matchByBacktracking(pattern, values, signal)
        : filterInTurns(values, value => matches(pattern, value), signal)),
    )
    return items.filter(item => matched.has(textOf(item)))
  }
}

function assertJavaScript(pattern: string, refusal: Error): undefined {
  try {
    // This syntax check is cheap: V8 only parses the pattern here, and compiles it at the first match.
    new RegExp(`^(?:${pattern})$`)
  } catch (cause) {
    const why = refusal.cause instanceof Error ? refusal.cause : refusal
    throw new FleetError('bad-input', `expected a regular expression, not ${JSON.stringify(pattern)}: ${why.message}`, {
      cause,
    })
  }
}

/** `Array.filter` that yields to the event loop: even RE2 can take milliseconds for each of thousands of members. */
export async function filterInTurns<T>(
  items: readonly T[],
  passes: (item: T) => boolean,
  signal?: AbortSignal,
): Promise<T[]> {
  const kept: T[] = []
  let turnEnd = performance.now() + TURN_MS
  for (const item of items) {
    if (performance.now() > turnEnd) {
      await nextTurn()
      signal?.throwIfAborted()
      turnEnd = performance.now() + TURN_MS
    }
    if (passes(item)) kept.push(item)
  }
  return kept
}
