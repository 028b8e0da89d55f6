import { LIMITS, type Release } from '../../../protocol/index.ts'
import { matcherOf } from '../../cluster/queries/patterns.ts'

export type Selector = (tags: Readonly<Record<string, string>>) => boolean

/**
 * Whether a release is for a host with these tags. A missing tag is empty. Throws `bad-input` for an unusable pattern.
 */
export async function selectorOf({ select }: Pick<Release, 'select'>): Promise<Selector> {
  const matches = await matcherOf(Object.values(select), LIMITS.tagPattern)
  return tags => Object.entries(select).every(([key, pattern]) => matches(pattern, tags[key] ?? ''))
}
