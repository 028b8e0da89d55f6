import { type NodeId, toFleetError } from '../../../protocol/index.ts'
import { isNewer, type LedgerValue, majorityOf, type VoterReply, type VoterRequest } from '../../../rollout/index.ts'
import { isUnwritable } from '../../base/state/index.ts'
import { alreadyRecoveredError } from '../client/refusal-error.ts'
import { abstentionOf } from '../client/voter-rpc.ts'

/** What the surviving nodes know of a group's ledger. */
export interface VoterSurvey {
  /** The newest value that any node has. */
  readonly newest: LedgerValue
  /** The voters and next-epoch voters in `newest` that did not answer, each with its error. */
  readonly silent: ReadonlyMap<NodeId, string>
  /** The voters in `silent` that are alive but refuse to vote. They can vote again after a recovery. */
  readonly abstaining: ReadonlySet<NodeId>
  /** The voters in `silent` whose disk is full or read-only. */
  readonly unwritable?: ReadonlySet<NodeId>
  /** Whether this node or one of the voters is known to have lost its ledger state. */
  readonly hasLostState: boolean
  /** The ledger value stored on this node's disk. */
  readonly stored?: LedgerValue | undefined
}

/**
 * Asks each voter separately for its state. Throws `refused` if a voter's state comes from a ledger recovery (an
 * operator's reset after quorum loss) that this node has not received.
 */
export async function surveyVoters(
  known: LedgerValue,
  init: {
    ask(voter: NodeId, request: VoterRequest, signal: AbortSignal): Promise<VoterReply>
    isKnownEra(value: LedgerValue): boolean
  },
  signal: AbortSignal,
): Promise<VoterSurvey> {
  const { group } = known
  const { ask, isKnownEra } = init
  let newest = known
  // A voter in a newer epoch names other voters, which must be asked too.
  for (;;) {
    const { epoch, voters, successors } = newest
    const asked = new Map([
      ...(successors ?? []).map(to => [to, epoch + 1] as const),
      ...voters.map(to => [to, epoch] as const),
    ])
    const silent = new Map<NodeId, string>()
    const abstentions = new Map<NodeId, string>()
    const unwritable = new Set<NodeId>()
    await Promise.all(
      [...asked].map(async ([to, of]) => {
        const reply = await ask(to, { type: 'read', group, epoch: of }, signal).catch(error => {
          const failure = toFleetError(error)
          const cause = abstentionOf(failure)
          silent.set(to, failure.message)
          if (isUnwritable(failure)) unwritable.add(to)
          if (cause !== undefined) abstentions.set(to, cause)
        })
        const value = reply?.type === 'state' ? reply.value : reply?.type === 'moved' ? reply.first : newest
        if (!isKnownEra(value)) throw alreadyRecoveredError(group, to)
        if (isNewer(value, newest)) newest = value
      }),
    )
    if (newest.epoch !== epoch || (newest.successors !== null && successors === null)) continue
    const hasLostState = [...abstentions.values()].includes('lost-state')
    return { newest, silent, abstaining: new Set(abstentions.keys()), unwritable, hasLostState }
  }
}

/** The voters that a ledger recovery would declare permanently lost. Excludes those that answer but decline to vote. */
export const lostVoters = ({ silent, abstaining }: VoterSurvey): NodeId[] =>
  [...silent.keys()].filter(node => !abstaining.has(node))

const hasMajority = (voters: readonly NodeId[], { silent }: Pick<VoterSurvey, 'silent'>): boolean =>
  voters.filter(node => !silent.has(node)).length >= majorityOf(voters.length)

/**
 * Returns the voter set that determines whether the ledger has a quorum. This is the current voters, unless a voter
 * change is in progress and its new voters (`successors`) lack a majority.
 */
export function decidingVoters(survey: VoterSurvey): readonly NodeId[] {
  const { voters, successors } = survey.newest
  return successors === null || hasMajority(successors, survey) ? voters : successors
}

/** Whether the voters have a majority once the disks of the `unwritable` ones can be written again. */
export function hasMajorityWithDisks(survey: VoterSurvey): boolean {
  const silent = new Map([...survey.silent].filter(([node]) => survey.unwritable?.has(node) !== true))
  return hasMajority(decidingVoters(survey), { silent })
}

export const isLost = (survey: VoterSurvey): boolean => !hasMajority(decidingVoters(survey), survey)
