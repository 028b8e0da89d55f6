import { LIMITS, type Plan, type Release, selectorSchema } from '../../../protocol/index.ts'
import { matcherOf, tagOf } from '../../../protocol/patterns/index.ts'

export type TagMatcher = (tags: Readonly<Record<string, string>>) => boolean

/** Whether a host's tags match all these patterns. A missing tag is empty. Throws `bad-input` for an unusable pattern. */
export async function compileSelector(select: NonNullable<Plan['select']>): Promise<TagMatcher> {
  const patterns = select.map(([, pattern]) => pattern)
  const matches = await matcherOf(patterns, LIMITS.tagPattern)
  return tags => select.every(([key, pattern]) => matches(pattern, tagOf(tags, key)))
}

/** Whether a release is for a host with these tags. */
export const selectorOf = ({ select }: Pick<Release, 'select'>): Promise<TagMatcher> =>
  compileSelector(Object.entries(select))

/** The `select` of a plan that must match all these. Undefined if hosts could not evaluate it, as with look-around. */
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
