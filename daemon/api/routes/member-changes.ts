import { setTimeout as sleep } from 'node:timers/promises'
import type { MembersChange, MemberView, NodeId } from '../../../protocol/index.ts'

/** How often a watch polls the member list. */
const POLL_INTERVAL_MS = 1_000
/** The maximum number of members in one stream update. This limits an update to about 200 KB. */
const MEMBERS_PER_UPDATE = 400

/** Yields all members, then every change until the signal aborts. Changes are merged while the caller is busy. */
export async function* watchMembers(
  list: () => Promise<readonly MemberView[]>,
  signal: AbortSignal,
): AsyncGenerator<MembersChange> {
  const changes = createMemberChanges()
  for (let first = true; !signal.aborted; first = false) {
    yield* inParts(changes(await list()), first)
    await sleep(POLL_INTERVAL_MS, undefined, { signal }).catch(() => undefined)
  }
}

interface Change {
  readonly members: readonly MemberView[]
  readonly gone: readonly NodeId[]
}

/**
 * Returns a function that diffs each member list against the previous one. Round-trip times are ignored, because they
 * change with every probe.
 */
export function createMemberChanges(): (members: readonly MemberView[]) => Change {
  let before = new Map<NodeId, MemberView>()
  return members => {
    const now = new Map(members.map(member => [member.id, member]))
    const change = {
      members: members.filter(member => hasChanged(before.get(member.id), member)),
      gone: [...before.keys()].filter(id => !now.has(id)),
    }
    before = now
    return change
  }
}

const hasChanged = (before: MemberView | undefined, now: MemberView): boolean =>
  before !== now && (before === undefined || textOf(before) !== textOf(now))

const textOf = ({ rttMs, estimatedRttMs, ...rest }: MemberView): string => JSON.stringify(rest)

/** Splits a change into bounded updates. An empty change yields nothing, unless it is the first of a stream. */
export function* inParts({ members, gone }: Change, first: boolean): Generator<MembersChange> {
  const parts = Math.max(Math.ceil(members.length / MEMBERS_PER_UPDATE), first || gone.length > 0 ? 1 : 0)
  for (let part = 0; part < parts; part++)
    yield {
      members: members.slice(part * MEMBERS_PER_UPDATE, (part + 1) * MEMBERS_PER_UPDATE),
      gone: part === 0 ? gone : [],
      more: part < parts - 1,
    }
}
