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
}

const TARGET_VOTERS = 5

const majority = (count: number): number => (count >> 1) + 1

/**
 * A better set of voters for a group, or undefined if there is none. The set grows 1 -> 3 -> 5 as eligible members
 * appear, and permanently lost voters are replaced, preferring group members and then the zones with fewest voters.
 *
 * The set changes only if it then tolerates more failures. It never changes while a voter is unreachable but may
 * return, because a change needs a majority of the current voters.
 */
export function nextVoters(
  group: string,
  voters: readonly NodeId[],
  candidates: readonly VoterCandidate[],
  isGone: (node: NodeId) => boolean,
): readonly NodeId[] | undefined {
  const present = new Set(candidates.filter(({ here, node }) => here && !isGone(node)).map(({ node }) => node))
  const staying = voters.filter(voter => !isGone(voter))
  if (staying.length < majority(voters.length) || staying.some(voter => !present.has(voter))) return undefined
  const chosen = fillVoters(group, staying, candidates, isGone)
  const failuresTolerated = (here: number, all: number): number => here - majority(all)
  return failuresTolerated(chosen.length, chosen.length) > failuresTolerated(staying.length, voters.length)
    ? chosen
    : undefined
}

/** Adds eligible candidates to `staying`, up to five voters, and keeps the count odd. */
export function fillVoters(
  group: string,
  staying: readonly NodeId[],
  candidates: readonly VoterCandidate[],
  isGone: (node: NodeId) => boolean,
): readonly NodeId[] {
  const steady = candidates.filter(candidate => candidate.steady && !isGone(candidate.node))
  const zoneOf = new Map(candidates.map(candidate => [candidate.node, candidate.zone]))
  const chosen = [...staying]
  const zones = new Map<string, number>()
  for (const voter of chosen) zones.set(zoneOf.get(voter) ?? '', (zones.get(zoneOf.get(voter) ?? '') ?? 0) + 1)
  const rest = steady.filter(candidate => !staying.includes(candidate.node))
  while (chosen.length < TARGET_VOTERS && rest.length > 0) {
    rest.sort(
      (a, b) =>
        Number(b.group === group) - Number(a.group === group) ||
        (zones.get(a.zone) ?? 0) - (zones.get(b.zone) ?? 0) ||
        (a.node < b.node ? -1 : 1),
    )
    const next = rest.shift()!
    chosen.push(next.node)
    zones.set(next.zone, (zones.get(next.zone) ?? 0) + 1)
  }
  if (chosen.length % 2 === 0) chosen.pop()
  return chosen
}
