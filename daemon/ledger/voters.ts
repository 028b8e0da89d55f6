import type { Logger } from 'pino'
import { FleetError, type Millis, type NodeId } from '../../protocol/index.ts'
import { type Candidate, fillVoters } from '../../rollout/index.ts'
import { timeLimit } from '../base/time-limit.ts'
import type { Roster } from '../cluster/members/directory.ts'
import type { Groups } from './cache.ts'
import { isGivenUp, type Ledgers, votersToAskFor } from './registers.ts'

/** How often it is looked at whether a group should have other voters, and how long a candidate has to have been here. Milliseconds. */
const TENDING = { every: 2_000, settled: 2_000 }

export interface VotersInit {
  readonly self: NodeId
  readonly roster: Roster
  readonly ledgers: Ledgers
  readonly groups: Groups
  readonly isRevoked: (node: NodeId) => boolean
  readonly now: () => Millis
  readonly log: Logger
}

/** Where this node is a voter it sees from now on to it that there are enough of them, and none that is gone. Gives back what ends that. */
export function tendVoters(init: VotersInit): () => void {
  const listening = init.now()
  const timer = setInterval(() => tend(init, listening), TENDING.every)
  return () => clearInterval(timer)
}

/** Who may vote. Neither a host that is about to be replaced by another, nor, while that may still be ended again, the other: `heir` has taken over. */
function candidatesOf({ self, roster, now }: Pick<VotersInit, 'self' | 'roster' | 'now'>, heir?: NodeId): Candidate[] {
  const all = roster.all()
  const replaced = new Set(all.flatMap(member => (roster.isSpare(member) ? [member.replaces!.node] : [])))
  return all.map(member => ({
    node: member.id,
    zone: member.zone,
    group: member.group,
    here: member.status === 'alive',
    steady:
      member.class !== 'intermittent' &&
      member.status === 'alive' &&
      !replaced.has(member.id) &&
      (member.id === heir || !roster.isSpare(member)) &&
      (member.id === self || now() - member.since >= TENDING.settled),
  }))
}

const isVoting = ({ self, ledgers, groups }: VotersInit, group: string): boolean =>
  ledgers.genesisVoters(group).includes(self) || groups.known(group)?.voters.includes(self) === true

/**
 * Has others vote in the place of this node, which is about to go, `heir` before them: a ledger whose voters all went at once would be lost. Resolves when
 * no group relies on it any more. Throws `no-quorum`, and `refused` where there is nobody else.
 */
export async function handOnVotes(init: VotersInit, heir: NodeId | undefined, signal: AbortSignal): Promise<void> {
  const { self, roster, groups, log } = init
  for (const group of new Set(roster.all().map(member => member.group))) {
    if (!isVoting(init, group)) continue
    for (;;) {
      signal.throwIfAborted()
      const value = await groups.read(group, timeLimit(10_000, signal))
      if (value === null) throw new FleetError('no-quorum', `too few voters of the ledger of group ${group} answer`)
      if (!value.voters.includes(self)) break
      const isGone = (node: NodeId): boolean => node === self || value.fenced.includes(node) || init.isRevoked(node)
      const staying = value.voters.filter(node => !isGone(node) && roster.find(node)?.status !== 'left')
      const voters = fillVoters(group, staying, candidatesOf(init, heir), isGone)
      if (voters.length === 0)
        throw new FleetError('refused', `nobody else is there to vote for group ${group}, whose ledger would be lost`)
      log.info({ group, voters }, `the ledger of group ${group} gets other voters, since this host goes`)
      await groups.propose(group, { type: 'reconfigure', voters, of: value.epoch }, timeLimit(10_000, signal))
    }
  }
}

function tend(init: VotersInit, listening: Millis): void {
  const { self, roster, groups, isRevoked, now, log } = init
  const all = roster.all()
  for (const group of new Set(all.map(member => member.group))) {
    if (!isVoting(init, group)) continue
    groups.follow(group)
    const value = groups.known(group)
    if (value === undefined) continue
    const isGone = (node: NodeId): boolean =>
      isGivenUp({ putOut: value.fenced.includes(node) || isRevoked(node), member: roster.find(node), listening }, now())
    const voters = votersToAskFor(self, value, candidatesOf(init), isGone)
    if (voters === undefined) continue
    const instead = value.voters.filter(node => !voters.includes(node))
    const isAway = (node: NodeId): boolean =>
      !value.fenced.includes(node) && ['away', 'overdue'].includes(roster.find(node)?.status ?? '')
    // Who is away at times gives its vote to another, and to nobody else: it would never get it back.
    if (voters.length < value.voters.length && instead.some(isAway)) continue
    log.info(
      { group, voters, instead },
      `the ledger of group ${group} gets ${voters.length} voters${instead.length === 0 ? '' : `, ${instead.length} of them in the place of voters that are gone`}`,
    )
    groups
      .propose(group, { type: 'reconfigure', voters, of: value.epoch }, timeLimit(10_000))
      .catch(error => log.debug({ err: error }, 'the voters could not be changed'))
  }
}
