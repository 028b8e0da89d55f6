import { type Selector, toFleetError } from '../../protocol/index.ts'
import type { HostLabels } from '../../rollout/index.ts'
import { compileSelector, type TagMatcher } from './apps/selector.ts'

// Caches compiled tag selectors, because compiling is asynchronous and the state machines must match synchronously.

const MAX_CACHED = 4096
const matchers = new Map<string, TagMatcher>([['[]', () => true]])

export const isCompiled = (selector: Selector): boolean => matchers.has(JSON.stringify(selector))

/** Compiles and caches selectors for use by `labelsOf`. A selector with an unusable pattern matches no host. */
export async function compileSelectors(selectors: readonly Selector[]): Promise<void> {
  if (matchers.size > MAX_CACHED) matchers.clear()
  for (const selector of selectors) {
    if (isCompiled(selector)) continue
    const matcher = await compileSelector(selector).catch((error): TagMatcher => {
      if (toFleetError(error).code === 'bad-input') return () => false
      throw error
    })
    matchers.set(JSON.stringify(selector), matcher)
  }
}

export const labelsOf = ({
  name,
  tags,
}: {
  readonly name: string
  readonly tags: Readonly<Record<string, string>>
}): HostLabels => ({
  name,
  matches: selector => matchers.get(JSON.stringify(selector))?.(tags),
})
