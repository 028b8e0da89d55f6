import type { Digest, Millis, Pushed } from '../../../protocol/index.ts'
import { pushedAs, subjectKeyOf } from './digests.ts'

/** How long a manifest that was pushed by digest alone waits for its index or tag. */
export const INDEX_GRACE_MS = 24 * 3_600_000

/** One manifest of a repository. */
export interface HeldManifest {
  readonly pushed: Pushed
  /** When it was last pushed or given a tag. */
  readonly at: Millis
  /** Whether a tag points to it, or the fleet uses its image. */
  readonly isNeeded: boolean
  /** Whether it was first pushed without a tag, as the manifests of an index are. */
  readonly cameByDigest: boolean
  /** The SHA-256 of everything in its image. Undefined if no member that has the image is reachable. */
  readonly content: readonly Digest[] | undefined
}

/**
 * Decides which manifests of a repository expire: all but those that are needed and the `keep` newest others. The
 * manifests of an index and the referrers of a manifest do not count: they stay and go with it.
 */
export function expiredOf<T extends HeldManifest>(all: readonly T[], keep: number, now: number): T[] {
  const dependants = dependantsOf(all)
  const dependent = new Set([...dependants.values()].flat())
  // An image that cannot be read may be an index.
  const isUnsure = all.some(({ content }) => content === undefined)
  const mayBeListed = (each: T): boolean =>
    each.cameByDigest && (isUnsure || (!dependent.has(each) && now - each.at < INDEX_GRACE_MS))
  const kept = new Set(all.filter(each => each.isNeeded || mayBeListed(each)))
  const others = all.filter(each => !kept.has(each) && !dependent.has(each)).sort((a, b) => b.at - a.at)
  for (const each of others.slice(0, keep)) kept.add(each)
  // Iterating a Set also visits what is added meanwhile.
  for (const each of kept) for (const dependant of dependants.get(each) ?? []) kept.add(dependant)
  return all.filter(each => !kept.has(each))
}

/** For each manifest, those that it lists and those that have it as their subject. */
function dependantsOf<T extends HeldManifest>(all: readonly T[]): Map<T, T[]> {
  const byKey = new Map<Digest | null, T>()
  for (const each of all) byKey.set(each.pushed.manifest, each).set(subjectKeyOf(pushedAs(each.pushed)), each)
  const dependants = new Map(
    all.map(each => [each, (each.content ?? []).flatMap(blob => byKey.get(blob) ?? []).filter(part => part !== each)]),
  )
  for (const each of all) {
    const subject = byKey.get(each.pushed.subject)
    // An index that lists its own subject holds it already, and the two must not depend on each other.
    if (subject !== undefined && !each.content?.includes(subject.pushed.manifest)) dependants.get(subject)!.push(each)
  }
  return dependants
}
