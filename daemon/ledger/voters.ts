import type { MemberSnapshot } from '../../membership/index.ts'
import { FleetError, type Millis, type NodeId } from '../../protocol/index.ts'
import { fillVoters, type LedgerValue, nextVoters, type VoterCandidate } from '../../rollout/index.ts'
import { timeLimit } from '../base/time-limit.ts'
import type { MemberDirectory } from '../cluster/members/directory.ts'
import type { NodeContext } from '../cluster/node-context.ts'
import type { GroupLedgers } from './cache.ts'
import type { Registers } from './registers.ts'

const RECONCILE_INTERVAL_MS = 2_000
/** How long a member must have been alive before it may become a voter. */
const MIN_ALIVE_MS = 2_000
/** How long a voter may be failed or unknown before it is replaced. */
const REPLACE_AFTER_MS = 3_600_000
const LEDGER_TIMEOUT_MS = 10_000

/** Keeps enough live voters in the groups that this node votes for. */
export interface VoterUpkeep {
  /** Starts to add missing voters and replace lost ones periodically. */
  start(): void
  stop(): void
  /**
   * Gives this node's votes to others before it leaves, since a ledger is lost if all its voters go. `successor` is
   * the host that took over from this one. Throws `no-quorum`, or `refused` if no other member can vote.
   */
  handOff(successor: NodeId | undefined, signal: AbortSignal): Promise<void>
}

interface VotersInit extends Pick<NodeContext, 'now' | 'log'> {
  readonly self: NodeId
  readonly directory: MemberDirectory
  readonly registers: Registers
  readonly groups: GroupLedgers
  readonly isRevoked: (node: NodeId) => boolean
}

export function createVoterUpkeep(node: NodeContext, registers: Registers, groups: GroupLedgers): VoterUpkeep {
  const { network, trust, directory, now, log } = node
  const isRevoked = (id: NodeId): boolean => trust.authority()?.revoked.has(id) === true
  const init: VotersInit = { self: network.self, directory, registers, groups, isRevoked, now, log }
  let timer: NodeJS.Timeout | undefined
  return {
    start() {
      const startedAt = now()
      timer = setInterval(() => reconcile(init, startedAt), RECONCILE_INTERVAL_MS)
    },
    stop: () => clearInterval(timer),
    handOff: (successor, signal) => handOff(init, successor, signal),
  }
}

export interface VoterStatus {
  /** An operator wrote the voter off or revoked it. */
  readonly removed: boolean
  /** Undefined if it is not in the member list. */
  readonly member: Pick<MemberSnapshot, 'status' | 'since'> | undefined
  /** When this daemon began to watch the voters. */
  readonly startedAt: Millis
}

/**
 * Whether to replace a voter: it was removed, has left, or has not been alive for an hour. One that is only away loses
 * just its vote, and while it is away the others might lack the quorum to replace a voter that is really lost.
 */
export function isGivenUp({ removed, member, startedAt }: VoterStatus, now: Millis): boolean {
  if (removed || member?.status === 'left') return true
  if (member?.status === 'alive') return false
  return now - Math.max(member?.since ?? 0, startedAt) >= REPLACE_AFTER_MS
}

/** The voters that the group should change to. Only the first voter that is alive proposes a change. */
function votersToPropose(
  self: NodeId,
  value: LedgerValue,
  candidates: readonly VoterCandidate[],
  isGone: (node: NodeId) => boolean,
): readonly NodeId[] | undefined {
  const alive = new Set(candidates.filter(({ node, here }) => here && !isGone(node)).map(({ node }) => node))
  if (value.successors !== null || value.voters.find(node => alive.has(node)) !== self) return undefined
  return nextVoters({ ...value, candidates, isGone, absentMs: () => 0, replaceAfterMs: REPLACE_AFTER_MS })
}

/**
 * A host that is being replaced may not become a voter. Nor may its replacement, except `successor`, which took over.
 */
function candidatesOf({ self, directory, now }: VotersInit, successor?: NodeId): VoterCandidate[] {
  const all = directory.all()
  const replaced = new Set(all.flatMap(member => (directory.isSpare(member) ? [member.replaces!.node] : [])))
  return all.map(member => ({
    node: member.id,
    zone: member.zone,
    group: member.group,
    here: member.status === 'alive',
    steady:
      member.class !== 'intermittent' &&
      member.status === 'alive' &&
      !replaced.has(member.id) &&
      (member.id === successor || !directory.isSpare(member)) &&
      (member.id === self || now() - member.since >= MIN_ALIVE_MS),
  }))
}

const isVoting = ({ self, registers, groups }: VotersInit, group: string): boolean =>
  registers.genesisVoters(group).includes(self) || groups.known(group)?.voters.includes(self) === true

async function handOff(init: VotersInit, successor: NodeId | undefined, signal: AbortSignal): Promise<void> {
  const { self, directory, groups, log } = init
  for (const group of new Set(directory.all().map(member => member.group))) {
    if (!isVoting(init, group)) continue
    for (;;) {
      signal.throwIfAborted()
      const value = await groups.read(group, timeLimit(LEDGER_TIMEOUT_MS, signal))
      if (value === null) throw new FleetError('no-quorum', `too few voters of the ledger of group ${group} answer`)
      if (!value.voters.includes(self)) break
      const isGone = (node: NodeId): boolean => node === self || value.fenced.includes(node) || init.isRevoked(node)
      const staying = value.voters.filter(node => !isGone(node) && directory.find(node)?.status !== 'left')
      const voters = fillVoters(group, staying, candidatesOf(init, successor), isGone)
      if (voters.length === 0)
        throw new FleetError(
          'refused',
          `cannot hand off the vote for group ${group}: no other member can vote, so its ledger would be lost`,
        )
      log.info({ group, voters }, `changing the voters of group ${group}, because this host is leaving`)
      await groups.propose(
        group,
        { type: 'reconfigure', voters, of: value.epoch },
        timeLimit(LEDGER_TIMEOUT_MS, signal),
      )
    }
  }
}

function reconcile(init: VotersInit, startedAt: Millis): void {
  const { self, directory, groups, isRevoked, now, log } = init
  const all = directory.all()
  for (const group of new Set(all.map(member => member.group))) {
    if (!isVoting(init, group)) continue
    groups.follow(group)
    const value = groups.known(group)
    if (value === undefined) continue
    const isGone = (node: NodeId): boolean =>
      isGivenUp(
        { removed: value.fenced.includes(node) || isRevoked(node), member: directory.find(node), startedAt },
        now(),
      )
    const voters = votersToPropose(self, value, candidatesOf(init), isGone)
    if (voters === undefined) continue
    const instead = value.voters.filter(node => !voters.includes(node))
    const isAway = (node: NodeId): boolean =>
      !value.fenced.includes(node) && ['away', 'overdue'].includes(directory.find(node)?.status ?? '')
    // Drop an intermittent voter only if another replaces it: it would never be made a voter again.
    if (voters.length < value.voters.length && instead.some(isAway)) continue
    log.info(
      { group, voters, instead },
      `the ledger of group ${group} gets ${voters.length} voters${instead.length === 0 ? '' : `, replacing ${instead.length} lost voters`}`,
    )
    groups
      .propose(group, { type: 'reconfigure', voters, of: value.epoch }, timeLimit(LEDGER_TIMEOUT_MS))
      .catch(error => log.debug({ err: error }, 'failed to change the voters'))
  }
}
