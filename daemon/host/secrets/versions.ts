import { type Digest, LIMITS, type Secret, type Statement } from '../../../protocol/index.ts'

/** How many older versions are kept even though no release is known to use them. */
const RECENT_VERSIONS = 8
/**
 * A version of a secret that was signed at most this long before the newest version counts as concurrent with it. It is
 * kept even if the newest version's `keep` list omits it.
 */
const CONCURRENT_MS = LIMITS.clockSkew

type Signed = Statement<Secret>

export const isRemoval = ({ body }: Signed): boolean => body.payload === null

/** Orders versions by the signer's clock. The id breaks a tie, so that all hosts agree. */
export const isNewer = (a: Signed, b: Signed): boolean => (a.clock === b.clock ? a.id > b.id : a.clock > b.clock)

export const newestOf = (statements: readonly Signed[]): Signed | undefined =>
  statements.reduce<Signed | undefined>((best, each) => (best && isNewer(best, each) ? best : each), undefined)

/**
 * Returns a function that classifies a version, given all statements about its secret. A `dropped` version may be
 * deleted unless a slot still uses it.
 */
export function retentionIn(history: readonly Signed[]): (statement: Signed) => 'kept' | 'dropped' | 'removed' {
  const removal = newestOf(history.filter(isRemoval))
  const newest = newestOf(history)
  return statement => {
    if (removal !== undefined && isNewer(removal, statement)) return 'removed'
    if (newest === undefined || isRemoval(statement) || newest.clock - statement.clock <= CONCURRENT_MS) return 'kept'
    return newest.body.keep.includes(statement.id) ? 'kept' : 'dropped'
  }
}

/**
 * Lists the versions to keep when a new version replaces `current`, newest first. If the list of versions in use
 * (`used`) is incomplete, keeps as many versions as the limit allows.
 */
export function versionsToKeep(
  current: Signed | undefined,
  used: { readonly versions: readonly Digest[]; readonly isComplete: boolean },
): Digest[] {
  const known = current === undefined || isRemoval(current) ? [] : [current.id, ...current.body.keep]
  const needed = new Set(used.versions.slice(0, LIMITS.secretVersions - RECENT_VERSIONS))
  const spare = used.isComplete ? RECENT_VERSIONS : LIMITS.secretVersions - needed.size
  return [...new Set([...known.filter((version, at) => at < spare || needed.has(version)), ...needed])]
}
