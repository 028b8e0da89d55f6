import {
  FleetError,
  LIMITS,
  type Millis,
  type NodeId,
  openRecovery,
  openStoredRecovery,
  type Random,
  type Recovery,
  type RecoveryDraft,
  type Statement,
} from '../../protocol/index.ts'
import { draftRecovery, fillVoters, type LedgerValue, majorityOf } from '../../rollout/index.ts'
import type { MemberLookup } from '../cluster/members/lookup.ts'
import type { NodeContext } from '../cluster/node-context.ts'
import type { LedgerNews } from './news.ts'
import type { Plans } from './plans.ts'
import type { Registers } from './registers.ts'
import type { VoterSurvey } from './survey.ts'

/** A recovery picks its epoch at random from this many, so that two independent recoveries do not collide. */
const EPOCH_CHOICES = 500_000

/** Lets operators restart a ledger that has permanently lost a majority of its voters. */
export interface Recoveries {
  /** Drafts the recovery for operators to sign. Throws `refused` while a majority of the voters answers. */
  draft(group: string, signal: AbortSignal): Promise<RecoveryDraft>
  /** Throws `refused` while a majority of the voters answers. */
  assertLost(group: string, signal: AbortSignal): Promise<void>
  /** Applies a verified recovery, which must be stored already, and audits it if it is new. */
  accept(recovery: Statement<Recovery>): void
}

export function createRecoveries(
  node: NodeContext,
  registers: Registers,
  news: Pick<LedgerNews, 'gather'>,
  plans: Plans,
): Recoveries {
  const { trust, directory, documents, audit, now, random } = node
  const survey = async (group: string, signal: AbortSignal): Promise<VoterSurvey> =>
    registers.survey(group, await news.gather(group, signal), signal)

  function accept({ id, body, signers }: Statement<Recovery>): void {
    if (!registers.acceptRecovery(body)) return
    audit.note({
      kind: 'recovery',
      subject: body.group,
      by: signers.join(' '),
      text: `the ledger of group ${body.group} was recovered without ${body.lost.length} lost voters: ${body.reason}`,
      detail: { recovery: id, epoch: `${body.epoch}` },
    })
  }
  documents.subscribe('recovery', (statement, fromDisk) =>
    accept((fromDisk ? openStoredRecovery : openRecovery)(trust.demand(), statement)),
  )

  return {
    async draft(group, signal) {
      const found = await survey(group, signal)
      const recovery = recoveryOf(found, { members: directory.all, plans, now, random })
      return { recovery, silent: [...found.silent].map(([node, reason]) => ({ node, reason })) }
    },
    assertLost: async (group, signal) => assertLost(await survey(group, signal)),
    accept,
  }
}

/**
 * The recovery that drops the silent voters. Throws `refused` if a majority answers, if no member can vote, if no state
 * of the ledger survives, or if the group is too large.
 */
export function recoveryOf(
  { newest: base, silent }: VoterSurvey,
  init: { members: MemberLookup['all']; plans: Plans; now: () => Millis; random: Random },
): Recovery {
  assertLost({ newest: base, silent })
  const { group } = base
  assertKnown(base, init.plans)
  const isOut = (node: NodeId): boolean => silent.has(node) || base.fenced.includes(node)
  const all = init.members()
  const candidates = all.map(({ id, zone, group, status, class: of }) => ({
    ...{ node: id, zone, group },
    here: status === 'alive',
    steady: status === 'alive' && of !== 'intermittent',
  }))
  const there = new Set(candidates.filter(({ steady }) => steady).map(({ node }) => node))
  const staying = base.voters.filter(node => there.has(node) && !isOut(node))
  const voters = fillVoters(group, staying, candidates, isOut)
  if (voters.length === 0)
    throw new FleetError(
      'refused',
      `cannot recover the ledger of group ${group}: no member is alive and eligible to vote (intermittent hosts are not)`,
    )
  const members = new Map<NodeId, string>()
  for (const { node, zone } of base.permits) if (!isOut(node)) members.set(node, zone)
  for (const { id, zone, group: of, status, layers } of all) {
    const mayBeOut = status === 'alive' || status === 'suspect' || status === 'failed'
    if (of === group && mayBeOut && layers.length > 0 && !isOut(id)) members.set(id, zone)
  }
  if (members.size > LIMITS.recoveredMembers)
    throw new FleetError(
      'refused',
      `group ${group} has ${members.size} members, and a ledger of more than ${LIMITS.recoveredMembers} cannot be recovered; move its hosts to a new group`,
    )
  return draftRecovery(base, {
    voters: [...voters],
    lost: [...silent.keys()],
    members: [...members].map(([node, zone]) => ({ node, zone })),
    planned: init.plans.of(group)[0]?.body.generation ?? 0,
    now: init.now(),
    chance: init.random.int(EPOCH_CHOICES),
  })
}

const hasMajority = (voters: readonly NodeId[], { silent }: VoterSurvey): boolean =>
  voters.filter(node => !silent.has(node)).length >= majorityOf(voters.length)

/** The voters, or the successors of a closed epoch if the ledger is stuck because too few of those answer. */
export function decidingVoters(survey: VoterSurvey): readonly NodeId[] {
  const { voters, successors } = survey.newest
  return successors === null || hasMajority(successors, survey) ? voters : successors
}

export const isLost = (survey: VoterSurvey): boolean => !hasMajority(decidingVoters(survey), survey)

/** Throws `refused` while a majority of the voters answers: they could grant permits that the recovery would miss. */
function assertLost(survey: VoterSurvey): void {
  if (isLost(survey)) return
  const { group, voters } = survey.newest
  const answering = voters.filter(node => !survey.silent.has(node)).length
  throw new FleetError(
    'refused',
    `${answering} of the ${voters.length} voters of group ${group} answer, so its ledger is not lost; a failed voter is replaced within minutes, or at once after: fleetctl node write-off NODE`,
  )
}

/** Throws `refused` if the group has plans but only its genesis value is left: denials and write-offs would be lost. */
function assertKnown({ group, version, epoch }: LedgerValue, plans: Plans): void {
  if (epoch > 1 || version > 0 || plans.of(group).length === 0) return
  throw new FleetError(
    'refused',
    `cannot recover the ledger of group ${group}: it has plans, but no reachable host has any state of its ledger; start a host that does, or move the hosts to a new group`,
  )
}
