// Decides which snapshots are of the data that an app has now.
import type { Millis, NodeId, RepositoryView, Snapshot, SnapshotView } from '../../protocol/index.ts'

/** How long after a move the new host may still be taking and copying its first snapshot. */
const FIRST_SNAPSHOT_MS = 24 * 3_600_000

/** Leaves out all of them if one of `apps` has joined the set since, and those from before the data was replaced. */
export const currentSnapshots = <T extends Pick<Snapshot, 'isOutdated'>>(
  repository: { readonly apps: readonly string[]; readonly snapshots: readonly T[] },
  apps: readonly string[],
): T[] =>
  apps.every(app => repository.apps.includes(app)) ? repository.snapshots.filter(({ isOutdated }) => !isOutdated) : []

export interface FailoverSource {
  readonly repository: RepositoryView
  readonly snapshot: SnapshotView
}

export interface LostHost {
  readonly node: NodeId
  readonly apps: readonly string[]
  /** Set if it got the apps from another host. */
  readonly arrival: { readonly from: NodeId; readonly at: Millis } | undefined
}

/** Returns the lost host's newest snapshot that can be read. Its predecessor's count only until it has one of its own. */
export function snapshotForFailover(
  repositories: readonly RepositoryView[],
  { node, apps, arrival }: LostHost,
  now: Millis,
): FailoverSource | undefined {
  const ownedBy = (owner: NodeId): RepositoryView[] => repositories.filter(each => each.owner.node === owner)
  const newestOf = (owner: NodeId, until = Number.POSITIVE_INFINITY): FailoverSource | undefined =>
    ownedBy(owner)
      .filter(({ isDamaged }) => !isDamaged)
      .flatMap(repository => currentSnapshots(repository, apps).map(snapshot => ({ repository, snapshot })))
      .filter(({ snapshot: { kind, hosts, at } }) => kind === 'files' && hosts.length > 0 && at <= until)
      .sort((a, b) => a.snapshot.at - b.snapshot.at)
      .at(-1)
  const own = newestOf(node)
  if (own !== undefined || arrival === undefined || now - arrival.at > FIRST_SNAPSHOT_MS) return own
  const [first, second] = ownedBy(node).flatMap(({ snapshots }) => snapshots.filter(({ at }) => at > arrival.at))
  return first?.isOutdated || second !== undefined ? undefined : newestOf(arrival.from, arrival.at)
}
