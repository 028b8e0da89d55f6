import type { NodeId } from '../../../protocol/index.ts'

export interface VoterCandidate {
  readonly node: NodeId
  readonly zone: string
  readonly group: string
  /** Whether the member is currently reachable. */
  readonly here: boolean
  /**
   * Whether the member may become a voter: it is reachable and not of class intermittent. An existing voter is not
   * removed because of its class.
   */
  readonly steady: boolean
  /** Whether the member is of class intermittent, and so expected to be offline at times. */
  readonly intermittent?: boolean
}

/** What one host knows about a group's voters and the members that could replace them. */
export interface Electorate {
  readonly group: string
  readonly voters: readonly NodeId[]
  /** The members of all groups. A voter missing from this list counts as unreachable. */
  readonly candidates: readonly VoterCandidate[]
  /** Whether the node has left, is leaving, or was written off or revoked. */
  readonly isGone: (node: NodeId) => boolean
  /** How long ago the member last changed between reachable and unreachable, in either direction. */
  readonly absentMs: (node: NodeId) => number
  /** How long a voter may be unreachable before another member replaces it. */
  readonly replaceAfterMs: number
}

const TARGET_VOTERS = 5
/**
 * A group with at least this many members uses no voters from other groups, so that its ledger keeps working when the
 * group is cut off from the rest of the fleet.
 */
const MIN_OWN_VOTERS = 3
/** The factor by which `replaceAfterMs` is multiplied when one more failed voter would cost the ledger its majority. */
const URGENT_FACTOR = 1 / 4
/** How long an unreachable voter stays in the set if no member can replace it, as a multiple of `replaceAfterMs`. */
const VACANT_FACTOR = 5

export const majorityOf = (count: number): number => (count >> 1) + 1

const listedVoters = ({ candidates, voters }: Electorate): VoterCandidate[] =>
  candidates.filter(({ node }) => voters.includes(node))

const reachableVoters = (electorate: Electorate): Set<NodeId> =>
  new Set(listedVoters(electorate).flatMap(({ node, here }) => (here ? [node] : [])))

/** Counts the items that pass the test, stopping at `limit`. */
function countUpTo<T>(limit: number, items: readonly T[], passes: (item: T) => boolean): number {
  let count = 0
  items.some(item => passes(item) && ++count === limit)
  return count
}

/**
 * Returns a group's new voter set, or undefined if no change is due. The set grows 1 -> 3 -> 5 as eligible members
 * join, and shrinks as they leave. A voter that is gone is dropped at once, but one that is only unreachable gets time
 * to reboot. A change needs a majority of the current voters, and may reduce fault tolerance only to replace voters
 * from other groups with the group's own members.
 */
export function nextVoters(electorate: Electorate): readonly NodeId[] | undefined {
  const { voters, isGone, absentMs, replaceAfterMs } = electorate
  const here = reachableVoters(electorate)
  if (voters.filter(voter => here.has(voter)).length < majorityOf(voters.length)) return undefined
  const next = bestVoters(electorate)
  if (next.length === 0 || (next.length === voters.length && next.every(node => voters.includes(node))))
    return undefined
  if (next.length < voters.length && next.length < bestVoters(withoutFlapping(electorate)).length) return undefined
  const absent = voters.filter(voter => !here.has(voter))
  if (absent.length === 0 || voters.some(isGone)) return next
  const isUrgent = voters.length - absent.length === majorityOf(voters.length)
  const delayMs = isUrgent ? replaceAfterMs * URGENT_FACTOR : replaceAfterMs
  return absent.some(voter => absentMs(voter) >= delayMs) ? next : undefined
}

/** Treats members whose status changed recently as reachable, since a slow member flaps between suspect and alive. */
function withoutFlapping(electorate: Electorate): Electorate {
  const { candidates, absentMs, replaceAfterMs } = electorate
  const mayBeSlow = ({ node, intermittent }: VoterCandidate): boolean =>
    intermittent !== true && absentMs(node) < replaceAfterMs * URGENT_FACTOR
  return {
    ...electorate,
    candidates: candidates.map(each => (mayBeSlow(each) ? { ...each, here: true, steady: true } : each)),
  }
}

export type ChooseVoters = (electorate: Electorate) => readonly NodeId[] | undefined

export function withGone(electorate: Electorate, nodes: readonly NodeId[]): Electorate {
  const gone = new Set(nodes)
  return { ...electorate, isGone: node => gone.has(node) || electorate.isGone(node) }
}

/**
 * Chooses voters, excluding the live members that did not answer in time. Returns undefined if excluding them would
 * shrink the voter set, since those members or this node may just be slow.
 */
export function chooseWithoutSilent(
  choose: ChooseVoters,
  electorate: Electorate,
  silent: readonly NodeId[],
): readonly NodeId[] | undefined {
  const wanted = choose(electorate)
  if (wanted === undefined || silent.length === 0) return wanted
  const next = choose(withGone(electorate, silent))
  return next !== undefined && next.length >= Math.min(wanted.length, electorate.voters.length) ? next : undefined
}

/**
 * Chooses a voter set without `leaver`. If no member is eligible, picks any reachable member rather than lose the
 * ledger. Returns undefined if no member is reachable.
 */
export function votersAfterLeave(electorate: Electorate, leaver: NodeId): readonly NodeId[] | undefined {
  const isGone = (node: NodeId): boolean => node === leaver || electorate.isGone(node)
  const next = bestVoters({ ...electorate, isGone })
  if (next.length > 0) return next
  const anyReachable = electorate.candidates.map(candidate => ({ ...candidate, steady: candidate.here }))
  const [heir] = fillVoters(electorate.group, [], anyReachable, isGone)
  return heir === undefined ? undefined : [heir]
}

/**
 * Chooses the best voter set from the reachable voters and eligible members. If their number is even, an unreachable
 * voter that may return is kept to make it odd, which costs no fault tolerance. An intermittent voter can be kept in
 * this way no matter how long it has been away, because once dropped it could never become a voter again.
 */
function bestVoters(electorate: Electorate): readonly NodeId[] {
  const { group, voters, candidates, isGone, absentMs, replaceAfterMs } = electorate
  const here = reachableVoters(electorate)
  const isOwn = (each: VoterCandidate): boolean =>
    each.group === group && each.intermittent !== true && !isGone(each.node)
  const own = countUpTo(MIN_OWN_VOTERS, candidates, isOwn)
  const available = countUpTo(MIN_OWN_VOTERS, candidates, each => (each.steady || here.has(each.node)) && isOwn(each))
  const hasOwnVoters = available >= MIN_OWN_VOTERS
  const foreign = hasOwnVoters ? listedVoters(electorate).filter(each => each.group !== group) : []
  // If one of the group's three voters is away, add only one voter from another group, so that the group's own two
  // remain a majority.
  const borrowsOne =
    voters.length === MIN_OWN_VOTERS && available === majorityOf(MIN_OWN_VOTERS) && own >= MIN_OWN_VOTERS
  const remaining = voters.filter(voter => !isGone(voter) && !foreign.some(({ node }) => node === voter))
  const staying = remaining.filter(voter => here.has(voter))
  const eligible = hasOwnVoters ? candidates.filter(each => each.group === group) : candidates
  const chosen = withCandidates(group, staying, eligible, isGone, borrowsOne ? MIN_OWN_VOTERS : TARGET_VOTERS)
  const mayReturn = (voter: NodeId): boolean =>
    absentMs(voter) < replaceAfterMs * VACANT_FACTOR ||
    candidates.some(({ node, intermittent }) => node === voter && intermittent === true)
  const [awaited] = remaining
    .filter(voter => !here.has(voter) && mayReturn(voter))
    .sort((a, b) => absentMs(a) - absentMs(b))
  if (awaited !== undefined && chosen.length > 0 && chosen.length % 2 === 0) return [...chosen, awaited]
  return madeOdd(group, chosen, candidates)
}

/** Adds eligible candidates to `staying`, up to five voters, and keeps the count odd. */
export function fillVoters(
  group: string,
  staying: readonly NodeId[],
  candidates: readonly VoterCandidate[],
  isGone: (node: NodeId) => boolean,
): readonly NodeId[] {
  return madeOdd(group, withCandidates(group, staying, candidates, isGone, TARGET_VOTERS), candidates)
}

/**
 * Adds candidates until there are `count` voters, preferring the group's members, then zones with the fewest voters.
 */
function withCandidates(
  group: string,
  staying: readonly NodeId[],
  candidates: readonly VoterCandidate[],
  isGone: (node: NodeId) => boolean,
  count: number,
): readonly NodeId[] {
  const chosen = [...staying]
  if (chosen.length >= count) return chosen
  const perZone = new Map<string, number>()
  const votersIn = (zone: string): number => perZone.get(zone) ?? 0
  for (const { node, zone } of candidates) if (staying.includes(node)) perZone.set(zone, votersIn(zone) + 1)
  const compare = (a: VoterCandidate, b: VoterCandidate): number =>
    Number(b.group === group) - Number(a.group === group) ||
    votersIn(a.zone) - votersIn(b.zone) ||
    (a.node < b.node ? -1 : 1)
  while (chosen.length < count) {
    let best: VoterCandidate | undefined
    for (const each of candidates) {
      const isBetter = each.steady && (best === undefined || compare(each, best) < 0)
      if (isBetter && !chosen.includes(each.node) && !isGone(each.node)) best = each
    }
    if (best === undefined) break
    chosen.push(best.node)
    perZone.set(best.zone, votersIn(best.zone) + 1)
  }
  return chosen
}

/**
 * Drops one voter if the count is even. Prefers to drop an intermittent host, then a host from another group, then one
 * from the zone with the most voters.
 */
function madeOdd(group: string, chosen: readonly NodeId[], candidates: readonly VoterCandidate[]): readonly NodeId[] {
  if (chosen.length % 2 === 1) return chosen
  const members = chosen.flatMap(voter => candidates.find(({ node }) => node === voter) ?? [])
  const votersIn = (zone: string): number => members.filter(member => member.zone === zone).length
  const ranked = members.toSorted(
    (a, b) =>
      Number(a.intermittent === true) - Number(b.intermittent === true) ||
      Number(b.group === group) - Number(a.group === group) ||
      votersIn(a.zone) - votersIn(b.zone),
  )
  const dropped = ranked.at(-1)?.node ?? chosen.at(-1)
  return chosen.filter(voter => voter !== dropped)
}
