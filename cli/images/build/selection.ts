import { posix } from 'node:path'
import { createContext, Script } from 'node:vm'
import ignore from 'ignore'
import { FleetError } from '../../../protocol/errors.ts'
import type { PathSelection } from '../../../protocol/tree/index.ts'

/** Patterns with more wildcards than this run under a timeout, because backtracking is exponential in their number. */
const MAX_SAFE_WILDCARDS = 3
const MATCH_TIMEOUT_MS = 2_000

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

/**
 * Returns a function that tests whether `patterns` match a file by the file's own name. A pattern that matches the
 * whole parent directory does not count.
 */
export function namedBy(patterns: readonly string[]): (path: string) => boolean {
  const matches = matcherOf(patterns)
  const names = patterns.filter(pattern => !pattern.startsWith('!')).map(pattern => posix.basename(pattern))
  const matchesName = matcherOf(names.filter(name => !/^\**$/.test(name)))
  return path => matches(path) && matchesName(posix.basename(path))
}

export function matcherOf(patterns: readonly string[]): (path: string) => boolean {
  if (patterns.length === 0) return () => false
  // Treat "./build" as "/build", which is what users mean. In gitignore syntax it would match nothing.
  const rules = patterns.map(pattern => pattern.replace(/^(!?)\.\//, '$1/'))
  const matcher = ignore({ ignorecase: false, allowRelativePaths: true }).add(rules)
  const risky = patterns.filter(pattern => (pattern.match(/\*+/g)?.length ?? 0) > MAX_SAFE_WILDCARDS)
  if (risky.length === 0) return path => matcher.ignores(path)
  // Match inside a vm script, because its timeout is the only way to interrupt a regular expression.
  const sandbox = createContext({ matcher })
  const script = new Script('matcher.ignores(path)')
  return path => {
    sandbox.path = path
    try {
      return script.runInContext(sandbox, { timeout: MATCH_TIMEOUT_MS }) as boolean
    } catch (cause) {
      const message = `matching the path ${JSON.stringify(path)} takes too long; use fewer * wildcards in ${risky.join(', ')}`
      throw new FleetError('bad-input', message, { cause })
    }
  }
}
