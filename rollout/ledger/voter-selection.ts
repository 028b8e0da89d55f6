import type { NodeId } from '../../protocol/index.ts'

export interface VoterCandidate {
  readonly node: NodeId
  readonly zone: string
  readonly group: string
  /** Reachable now. */
  readonly here: boolean
  /**
   * Reachable and not of class intermittent, so eligible to become a voter. Existing voters stay, whatever their class.
   */
  readonly steady: boolean
  /** Expected to be away at times. */
  readonly intermittent?: boolean
}

/** What one host knows about a group's voters and the members that could replace them. */
export interface Electorate {
  readonly group: string
  readonly voters: readonly NodeId[]
  /** The members of all groups. A voter that is not listed is unreachable. */
  readonly candidates: readonly VoterCandidate[]
  /** Whether the node has left, is leaving, or was written off or revoked. */
  readonly isGone: (node: NodeId) => boolean
  /** How long an unreachable member has been so. For any other, how long it has been reachable. */
  readonly absentMs: (node: NodeId) => number
  /** How long a voter may be unreachable before another member replaces it. */
  readonly replaceAfterMs: number
}

const TARGET_VOTERS = 5
/** A group with this many members of its own borrows no voters, so that it works while cut off from the others. */
const MIN_OWN_VOTERS = 3
/** The part of `replaceAfterMs` that is waited when one more failure would lose the majority. */
const URGENT_FACTOR = 1 / 4
/** The multiple of `replaceAfterMs` for which an unreachable voter keeps a seat that no other member can take. */
const VACANT_FACTOR = 5

export const majorityOf = (count: number): number => (count >> 1) + 1

const listedVoters = ({ candidates, voters }: Electorate): VoterCandidate[] =>
  candidates.filter(({ node }) => voters.includes(node))

const reachableVoters = (electorate: Electorate): Set<NodeId> =>
  new Set(listedVoters(electorate).flatMap(({ node, here }) => (here ? [node] : [])))

/** Stops counting at `limit`. */
function countUpTo<T>(limit: number, items: readonly T[], passes: (item: T) => boolean): number {
  let count = 0
  items.some(item => passes(item) && ++count === limit)
  return count
}

/**
 * The voters that a group should change to now, or undefined. The set grows 1 -> 3 -> 5 as eligible members appear, and
 * shrinks as they go. A voter that is gone is dropped at once, and an unreachable one after a delay that lets it reboot.
 * A change needs a majority of the current voters. It lowers the number of failures that the set survives only to give a
 * group its own votes.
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

/** Slow members keep being suspected and coming back. This counts those whose status changed recently as steady. */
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
 * Chooses voters without the live members that did not answer in time. Those may only be slow, or the asker may be, so
 * the result is undefined if leaving them out would shrink the set.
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
 * The voters to which `leaver` hands its vote. If no member is eligible, any reachable one is better than losing the
 * ledger. Undefined if there is none.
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
 * The reachable voters and eligible members. An even number of them survives no more failures than one fewer, so an
 * unreachable voter that may return keeps the odd seat. An intermittent one always does: it would never get it back.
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
  // While one of three is away, a single borrowed voter leaves the other two their majority.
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

/** Prefers members of the group, and then the zones with the fewest voters. */
function withCandidates(
  group: string,
  staying: readonly NodeId[],
  candidates: readonly VoterCandidate[],
  isGone: (node: NodeId) => boolean,
  seats: number,
): readonly NodeId[] {
  const chosen = [...staying]
  if (chosen.length >= seats) return chosen
  const perZone = new Map<string, number>()
  const votersIn = (zone: string): number => perZone.get(zone) ?? 0
  for (const { node, zone } of candidates) if (staying.includes(node)) perZone.set(zone, votersIn(zone) + 1)
  const compare = (a: VoterCandidate, b: VoterCandidate): number =>
    Number(b.group === group) - Number(a.group === group) ||
    votersIn(a.zone) - votersIn(b.zone) ||
    (a.node < b.node ? -1 : 1)
  while (chosen.length < seats) {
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

/** Drops one of an even number: an intermittent host, else one of another group, else the last of the fullest zone. */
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
