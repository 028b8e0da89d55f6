import type { Digest, Millis, Pushed } from '../../../protocol/index.ts'
import { pushedAs, subjectKeyOf } from './digests.ts'

/**
 * How long a new untagged manifest is protected from expiry. This gives the client time to push the index or tag that
 * refers to the manifest.
 */
export const INDEX_GRACE_MS = 24 * 3_600_000

/** One manifest of a repository. */
export interface HeldManifest {
  readonly pushed: Pushed
  /** When the manifest was last pushed or tagged. */
  readonly at: Millis
  /** Whether a tag points to the manifest, or the fleet uses its image. */
  readonly isNeeded: boolean
  /** Whether the manifest was first pushed without a tag, as is usual for the manifests that an index lists. */
  readonly cameByDigest: boolean
  /** The SHA-256 of each blob in the manifest's image. Undefined if no member that has the image is reachable. */
  readonly content: readonly Digest[] | undefined
}

/**
 * Selects which of a repository's manifests to delete. Keeps every manifest marked `isNeeded`, plus the `keep` newest
 * of the rest. Manifests listed by an index, and referrers such as signatures, do not count towards `keep`: they expire
 * together with their index or subject.
 */
export function expiredOf<T extends HeldManifest>(all: readonly T[], keep: number, now: number): T[] {
  const dependants = dependantsOf(all)
  const dependent = new Set([...dependants.values()].flat())
  // If any image is unreadable, keep every manifest that was pushed by digest, because that image may be an index that
  // lists them.
  const isUnsure = all.some(({ content }) => content === undefined)
  const mayBeListed = (each: T): boolean =>
    each.cameByDigest && (isUnsure || (!dependent.has(each) && now - each.at < INDEX_GRACE_MS))
  const kept = new Set(all.filter(each => each.isNeeded || mayBeListed(each)))
  const others = all.filter(each => !kept.has(each) && !dependent.has(each)).sort((a, b) => b.at - a.at)
  for (const each of others.slice(0, keep)) kept.add(each)
  // Keep dependants transitively: iterating a Set also visits the entries that the loop adds.
  for (const each of kept) for (const dependant of dependants.get(each) ?? []) kept.add(dependant)
  return all.filter(each => !kept.has(each))
}

/**
 * Maps each manifest to its dependants: the manifests that it lists (if it is an index), and those that name it as
 * their `subject`.
 */
function dependantsOf<T extends HeldManifest>(all: readonly T[]): Map<T, T[]> {
  const byKey = new Map<Digest | null, T>()
  for (const each of all) byKey.set(each.pushed.manifest, each).set(subjectKeyOf(pushedAs(each.pushed)), each)
  const dependants = new Map(
    all.map(each => [each, (each.content ?? []).flatMap(blob => byKey.get(blob) ?? []).filter(part => part !== each)]),
  )
  for (const each of all) {
    const subject = byKey.get(each.pushed.subject)
    // Skip an index that both lists a manifest and names it as its OCI `subject`. That manifest is already a dependant
    // of the index, so the reverse edge would form a cycle.
    if (subject !== undefined && !each.content?.includes(subject.pushed.manifest)) dependants.get(subject)!.push(each)
  }
  return dependants
}
