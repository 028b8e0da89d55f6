import { posix } from 'node:path'
import ignore from 'ignore'
import type { PathSelection } from '../../protocol/tree/index.ts'

/** Applies gitignore-style patterns. `include` wins over `exclude`, also below a directory that is excluded. */
export function selectionOf(exclude: readonly string[] = [], include: readonly string[] = []): PathSelection {
  const isExcluded = matcherOf(exclude)
  const isIncluded = matcherOf(include)
  return (path, isDirectory) => {
    const name = isDirectory ? `${path}/` : path
    if (!isExcluded(name) || isIncluded(name)) return 'keep'
    return isDirectory && include.length > 0 ? 'search' : 'skip'
  }
}

/** Returns a test for whether `patterns` ask for a file by its own name, not just for all that is in its directory. */
export function namedBy(patterns: readonly string[]): (path: string) => boolean {
  const matches = matcherOf(patterns)
  const names = patterns.filter(pattern => !pattern.startsWith('!')).map(pattern => posix.basename(pattern))
  const matchesName = matcherOf(names.filter(name => !/^\**$/.test(name)))
  return path => matches(path) && matchesName(posix.basename(path))
}

export function matcherOf(patterns: readonly string[]): (path: string) => boolean {
  if (patterns.length === 0) return () => false
  // To git, "./build" matches nothing. People who write it mean "/build".
  const rules = patterns.map(pattern => pattern.replace(/^(!?)\.\//, '$1/'))
  const matcher = ignore({ ignorecase: false, allowRelativePaths: true }).add(rules)
  return path => matcher.ignores(path)
}
