import type { NodeId } from '../../protocol/index.ts'
import { compileFilter, filterInTurns, tagConditions } from '../../protocol/patterns/index.ts'
import type { DraftScope, Member } from './draft.ts'

/** The members that match a draft's selector and its release's. Throws `bad-input` for an unusable pattern. */
export async function selectedAmong(
  members: readonly Member[],
  { select, release }: Pick<DraftScope, 'select' | 'release'>,
  signal: AbortSignal,
): Promise<ReadonlySet<NodeId>> {
  const filter = await compileFilter(tagConditions<Member>(select))
  const selected = await filterInTurns(
    await filter(members, signal),
    ({ tags }) => release?.selects(tags) ?? true,
    signal,
  )
  return new Set(selected.map(({ id }) => id))
}
