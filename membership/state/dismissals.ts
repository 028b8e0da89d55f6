import type { Digest, Dismissal, NodeRecord, Statement } from '../../protocol/index.ts'

/**
 * The maximum number of dismissals (force-leaves) kept per member. The limit is reached only if dismissals are forged
 * for incarnations that do not exist yet.
 */
const MAX_DISMISSALS = 4

type Version = Pick<Dismissal, 'epoch' | 'presence' | 'seq'>

/** Orders a member's incarnations, oldest first: by epoch, then with `left` after any other presence, then by seq. */
const compareVersions = (a: Version, b: Version): number =>
  a.epoch - b.epoch || Number(a.presence === 'left') - Number(b.presence === 'left') || a.seq - b.seq

/**
 * Orders two `force-leave` statements about the same incarnation of a node. One with `prune` ranks higher, and the id
 * breaks ties so that all members pick the same statement.
 */
const compare = (a: Statement<Dismissal>, b: Statement<Dismissal>): number =>
  Number(a.body.prune) - Number(b.body.prune) || compareIds(a.id, b.id)

const compareIds = (a: Digest, b: Digest): number => (a < b ? -1 : a > b ? 1 : 0)

/**
 * Whether a node's record cancels a `force-leave`, by being newer than the incarnation that the `force-leave` names.
 */
export const voids = (record: Statement<NodeRecord>, { body }: Statement<Dismissal>): boolean =>
  compareVersions(body, record.body) < 0

/** The dismissal (`fleetctl force-leave`) of exactly this record's incarnation, if any. */
export const dismissalOf = (
  record: Statement<NodeRecord>,
  dismissals: readonly Statement<Dismissal>[],
): Statement<Dismissal> | undefined => dismissals.find(({ body }) => compareVersions(body, record.body) === 0)

/**
 * Adds a dismissal, keeping one per incarnation of the member. Returns the same array if nothing changes.
 *
 * Above MAX_DISMISSALS, the lowest incarnations are kept, regardless of signer, since they may match the member's next
 * record. A flood of forged dismissals can therefore evict only those for incarnations that do not exist yet.
 */
export function withDismissal(
  held: readonly Statement<Dismissal>[],
  statement: Statement<Dismissal>,
): readonly Statement<Dismissal>[] {
  const same = held.find(({ body }) => compareVersions(body, statement.body) === 0)
  if (same !== undefined && compare(statement, same) <= 0) return held
  const all = [...held.filter(each => each !== same), statement]
    .sort((a, b) => compareVersions(a.body, b.body))
    .slice(0, MAX_DISMISSALS)
  return all.includes(statement) ? all : held
}
