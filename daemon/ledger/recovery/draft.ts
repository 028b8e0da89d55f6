import type { MemberSnapshot } from '../../../membership/index.ts'
import {
  type Digest,
  encode,
  FleetError,
  LIMITS,
  type Millis,
  mayVoteOnLayers,
  type NodeId,
  type Random,
  type Recovery,
  type RecoveryDraft,
} from '../../../protocol/index.ts'
import {
  capabilitiesOfLedger,
  draftRecovery,
  encodeValue,
  fillVoters,
  isLocalToken,
  isWrittenOff,
  type LedgerValue,
  RECOVERY_CHANCES,
  recovered,
  withExclusionsOf,
} from '../../../rollout/index.ts'
import type { Plans } from '../plans/plans.ts'
import { isLost, lostVoters, type VoterSurvey } from '../reconfiguration/survey.ts'

export interface DraftInput {
  /** This daemon's member list. */
  readonly all: readonly MemberSnapshot[]
  /** The group's members that may be out of service, according to any live member. */
  readonly mayBeOut: Recovery['members']
  /** The known peers, if this daemon has reached none of them since it started. See `unreachedPeers`. */
  readonly unreached: readonly NodeId[] | undefined
  /**
   * The ledger value that this node knew before the last recovery. Set only if that recovery conflicts with what this
   * node knew.
   */
  readonly disputed: LedgerValue | undefined
  readonly plans: Plans
  readonly now: Millis
  readonly random: Random
}

/** The bytes reserved in a recovery statement for the operator's reason and the signatures. */
const SIGNING_BYTES = 4 * 1024
const UNREACHED = 'a known peer that this host has not reached since it started'

const cannotRecover = (group: string, cause: string): FleetError =>
  new FleetError('refused', `cannot recover the ledger of group ${group}: ${cause}`)

/**
 * Drafts a recovery that drops the unresponsive voters. Throws `refused` if a majority answers, if no member can vote,
 * if the ledger's state may be on a host that is offline, or if the group is too large.
 */
export function recoveryOf(survey: VoterSurvey, input: DraftInput): RecoveryDraft {
  assertLost(survey)
  assertKnown(survey, input)
  const { group, plan, voters } = survey.newest
  const noneHasState = survey.hasLostState && voters.every(voter => survey.silent.has(voter))
  const rebuilt = noneHasState && plan === null && input.disputed === undefined
  const lost = lostVoters(survey)
  // If this daemon has reached no peer since it started, it cannot tell which peers are out of service. The operator
  // must then confirm all of them as lost, along with the lost voters.
  const peers = (input.unreached ?? []).filter(node => !lost.includes(node) && !isWrittenOff(survey.newest, node))
  const known = withDisputed(survey.newest, input.disputed)
  const base: LedgerValue = { ...known, fenced: [...known.fenced, ...peers] }
  const isOut = (node: NodeId): boolean => lost.includes(node) || isWrittenOff(base, node)
  const drafted = draftRecovery(base, {
    voters: [...newVoters(base, input.all, isOut)],
    lost,
    members: membersOf(base, input.mayBeOut, isOut),
    planned: input.plans.of(group)[0]?.body.generation ?? 0,
    now: input.now,
    chance: input.random.int(RECOVERY_CHANCES),
  })
  const running = rebuilt && drafted.apps === undefined ? runningImages(input.all, group) : {}
  const recovery = { ...drafted, targets: { ...drafted.targets, ...running } }
  if (isLocalToken(recovery.nextToken * 2))
    throw cannotRecover(
      group,
      'repeated recoveries have used up its permit sequence numbers; move its hosts to a new group',
    )
  const maxBytes = capabilitiesOfLedger(base).maxRecoveryBytes - SIGNING_BYTES
  if (Math.max(encode(recovery).byteLength, encodeValue(recovered(recovery)).byteLength) > maxBytes)
    throw cannotRecover(
      group,
      'the recovered ledger would be too large, because it must hold a permit for each member; move the hosts to a new group',
    )
  const silent = [
    ...lost.map(node => ({ node, reason: survey.silent.get(node)! })),
    ...peers.map(node => ({ node, reason: UNREACHED })),
  ]
  return { recovery, silent, ...(rebuilt ? { rebuilt } : {}) }
}

/**
 * If this node disputes the last ledger recovery, `before` is the value from before it. Restores from that value the
 * excluded hosts, the generation and the permit counter, which the recovery may have lost.
 */
const withDisputed = (base: LedgerValue, before: LedgerValue = base): LedgerValue => ({
  ...withExclusionsOf(base, before),
  generation: Math.max(base.generation, before.generation),
  nextToken: Math.max(base.nextToken, before.nextToken),
})

function newVoters(base: LedgerValue, all: DraftInput['all'], isOut: (node: NodeId) => boolean): readonly NodeId[] {
  const candidates = all
    .filter(capabilitiesOfLedger(base).isReadableBy)
    .filter(mayVoteOnLayers(all, base.group))
    .map(({ id, zone, group, status, class: of }) => ({
      node: id,
      zone,
      group,
      here: status === 'alive',
      steady: status === 'alive' && of !== 'intermittent',
    }))
  const there = new Set(candidates.filter(({ steady }) => steady).map(({ node }) => node))
  const staying = base.voters.filter(node => there.has(node) && !isOut(node))
  const voters = fillVoters(base.group, staying, candidates, isOut)
  if (voters.length > 0) return voters
  throw cannotRecover(base.group, 'no member is alive and eligible to vote (intermittent hosts cannot vote)')
}

function membersOf(base: LedgerValue, listed: Recovery['members'], isOut: (node: NodeId) => boolean) {
  const all = [...base.permits, ...listed].filter(({ node }) => !isOut(node))
  const members = new Map(all.map(({ node, zone }) => [node, { node, zone }]))
  if (members.size <= LIMITS.recoveredMembers) return [...members.values()]
  throw new FleetError(
    'refused',
    `group ${base.group} has ${members.size} members, but a ledger with more than ${LIMITS.recoveredMembers} members cannot be recovered; move its hosts to a new group`,
  )
}

/** By layer, the image that most of the group's live members run. */
function runningImages(all: DraftInput['all'], group: string): Record<string, Digest> {
  const running = all
    .filter(member => member.group === group && member.status === 'alive')
    .flatMap(({ layers }) => layers.flatMap(({ layer, digest }) => (digest === null ? [] : [{ layer, digest }])))
  const counts = new Map<string, number>()
  const keyOf = ({ layer, digest }: (typeof running)[number]): string => `${layer} ${digest}`
  for (const each of running) counts.set(keyOf(each), (counts.get(keyOf(each)) ?? 0) + 1)
  const rarestFirst = running.toSorted((a, b) => counts.get(keyOf(a))! - counts.get(keyOf(b))!)
  return Object.fromEntries(rarestFirst.map(({ layer, digest }) => [layer, digest]))
}

/**
 * Throws `refused` if a majority of the voters still answers, since they could grant permits that the recovered ledger
 * would not record.
 */
export function assertLost(survey: VoterSurvey): void {
  if (isLost(survey)) return
  const { group, voters } = survey.newest
  const answering = voters.filter(node => !survey.silent.has(node)).length
  const advice =
    answering === voters.length
      ? ''
      : '; a failed voter is replaced automatically within minutes; to replace one that is permanently gone at once, run: fleetctl node write-off NODE'
  throw new FleetError(
    'refused',
    `${answering} of the ${voters.length} voters of group ${group} are responding, so its ledger is not lost and needs no recovery${advice}`,
  )
}

/** Throws `refused` if only the ledger's initial value is known, but an unreached host may have a newer one. */
function assertKnown({ newest, hasLostState }: VoterSurvey, { plans, unreached }: DraftInput): void {
  const { group, version, epoch } = newest
  if (epoch > 1 || version > 0 || hasLostState) return
  if (unreached?.length === 0)
    throw cannotRecover(
      group,
      'this host has never reached another member, so it has no copy of the ledger or the member list; check its network with "fleetctl doctor", or run the command on another member',
    )
  if (plans.of(group).length > 0)
    throw cannotRecover(
      group,
      'the group has rollout plans, but no reachable host has a copy of its ledger; start a host that has a copy, or move the hosts to a new group',
    )
}
