import { type Digest, type InviteFact, LIMITS, type Millis, type NodeId } from '../../../protocol/index.ts'

const BUCKETS = 64
export const SUMMARY_LENGTH = BUCKETS

type Fact<K extends InviteFact['kind']> = Extract<InviteFact, { kind: K }>

export interface InviteEntry {
  readonly invite: InviteFact['invite']
  revocation: Fact<'revocation'> | undefined
  readonly uses: Map<NodeId, Fact<'use'>>
}

/**
 * An invite's status for one node, ignoring expiry. `holder`: the node was admitted with this invite. `used`: the
 * invite is single-use, and another node has used it.
 */
export type InviteStatus = 'holder' | 'revoked' | 'used' | 'open'

/** `stale`: the invite expired too long ago to be kept. `full`: there is no room for another invite. */
export type AddResult = 'added' | 'known' | 'stale' | 'full'

/**
 * A bounded set of statements about invites. All daemons' copies converge, because the order of additions does not
 * matter, and every daemon drops an expired invite at the same time.
 */
export interface InviteRegistry {
  add(fact: InviteFact, now: Millis): AddResult
  has(invite: Digest): boolean
  status(invite: Digest, node: NodeId): InviteStatus
  /** Drops the invites that expired long ago, and returns the others. */
  entries(now: Millis): InviteEntry[]
  /** Splits the invites into buckets and returns a checksum for each, so that peers can find where they differ. */
  summary(now: Millis): number[]
  /**
   * Compares a peer's `summary` with this node's, and returns the statements in the buckets that differ, sorted by id.
   */
  differing(summary: readonly number[], now: Millis): InviteFact[]
}

export function createInviteRegistry(): InviteRegistry {
  const held = new Map<Digest, InviteEntry>()
  let useCount = 0

  const entries = (now: Millis): InviteEntry[] => {
    for (const [id, { invite, uses }] of held) {
      if (!isStale(invite, now)) continue
      held.delete(id)
      useCount -= uses.size
    }
    return [...held.values()]
  }

  /**
   * Records a use of an invite. If there is no room, the invite's newest use is dropped. A single-use invite always has
   * room for two uses: the first marks the invite as spent, and a second proves that it was used twice.
   */
  const addUse = ({ invite, uses }: InviteEntry, use: Fact<'use'>): boolean => {
    const { node } = use.statement.body
    const before = uses.get(node)
    if (before !== undefined && byAge(before, use) <= 0) return false
    const isNeeded = invite.body.once === true && uses.size < 2
    const hasRoom = isNeeded || (uses.size < LIMITS.usesPerInvite && useCount < LIMITS.inviteUses)
    uses.set(node, use)
    if (before !== undefined) return true
    if (hasRoom) useCount += 1
    else uses.delete([...uses.values()].sort(byAge).at(-1)!.statement.body.node)
    return uses.has(node)
  }

  const merge = (entry: InviteEntry, fact: InviteFact): boolean => {
    if (fact.kind === 'use') return addUse(entry, fact)
    if (fact.kind === 'invite' || (entry.revocation !== undefined && byAge(entry.revocation, fact) <= 0)) return false
    entry.revocation = fact
    return true
  }

  const summary = (now: Millis): number[] => {
    const sums = new Uint32Array(BUCKETS)
    for (const { invite, statement } of entries(now).flatMap(factsOf))
      sums[bucketOf(invite.id)]! ^= Number.parseInt(statement.id.slice(0, 8), 16)
    return [...sums]
  }

  return {
    add(fact, now) {
      const { invite } = fact
      if (isStale(invite, now)) return 'stale'
      const known = held.get(invite.id)
      if (known !== undefined) return merge(known, fact) ? 'added' : 'known'
      // Reserve half of the capacity for statements that deny access: revocations, and uses of single-use invites.
      const restricts = fact.kind === 'revocation' || (fact.kind === 'use' && invite.body.once === true)
      const room = restricts ? 2 * LIMITS.invites : LIMITS.invites
      if (held.size >= room && entries(now).length >= room) return 'full'
      const entry: InviteEntry = { invite, revocation: undefined, uses: new Map() }
      held.set(invite.id, entry)
      merge(entry, fact)
      return 'added'
    },
    has: invite => held.has(invite),
    status(invite, node) {
      const entry = held.get(invite)
      if (entry === undefined) return 'open'
      if (entry.uses.has(node)) return 'holder'
      if (entry.revocation !== undefined) return 'revoked'
      return entry.invite.body.once === true && entry.uses.size > 0 ? 'used' : 'open'
    },
    entries,
    summary,
    differing(theirs, now) {
      const ours = summary(now)
      return [...held.values()]
        .filter(({ invite }) => ours[bucketOf(invite.id)] !== theirs[bucketOf(invite.id)])
        .flatMap(factsOf)
        .sort(byId)
    },
  }
}

export const factsOf = ({ invite, revocation, uses }: InviteEntry): InviteFact[] => [
  { kind: 'invite', statement: invite, invite },
  ...(revocation === undefined ? [] : [revocation]),
  ...uses.values(),
]

const isStale = (invite: InviteFact['invite'], now: Millis): boolean => now - invite.body.expires > LIMITS.inviteHistory
const bucketOf = (invite: Digest): number => Number.parseInt(invite.slice(0, 2), 16) % BUCKETS
const byId = ({ statement: a }: InviteFact, { statement: b }: InviteFact): number =>
  a.id === b.id ? 0 : a.id < b.id ? -1 : 1
const byAge = (a: InviteFact, b: InviteFact): number => a.statement.clock - b.statement.clock || byId(a, b)
