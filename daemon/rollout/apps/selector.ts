import { LIMITS, type Plan, type Release, selectorSchema } from '../../../protocol/index.ts'
import { matcherOf, tagOf } from '../../../protocol/patterns/index.ts'

export type TagMatcher = (tags: Readonly<Record<string, string>>) => boolean

/**
 * Compiles a matcher that requires a host's tags to match every pattern. A missing tag is treated as an empty string.
 * Throws `bad-input` for an unusable pattern.
 */
export async function compileSelector(select: NonNullable<Plan['select']>): Promise<TagMatcher> {
  const patterns = select.map(([, pattern]) => pattern)
  const matches = await matcherOf(patterns, LIMITS.tagPattern)
  return tags => select.every(([key, pattern]) => matches(pattern, tagOf(tags, key)))
}

/** Compiles a matcher that tests whether a release selects a host with the given tags. */
export const selectorOf = ({ select }: Pick<Release, 'select'>): Promise<TagMatcher> =>
  compileSelector(Object.entries(select))

/**
 * Combines selectors into a plan's `select`. Returns undefined if a pattern uses syntax that hosts do not support, such
 * as a look-around.
 */
export async function planSelectOf(...selectors: readonly Release['select'][]): Promise<Plan['select']> {
  const select = selectorSchema.safeParse(selectors.flatMap(each => Object.entries(each))).data
  return (
    select &&
    compileSelector(select).then(
      () => select,
      () => undefined,
    )
  )
}
