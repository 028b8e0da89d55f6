import { type NodeId, toFleetError } from '../../protocol/index.ts'
import { isNewer, type LedgerValue, type VoterReply, type VoterRequest } from '../../rollout/index.ts'
import { alreadyRecoveredError } from './refusal-error.ts'

/** What the surviving nodes know of a group's ledger. */
export interface VoterSurvey {
  /** The newest value that any node has. */
  readonly newest: LedgerValue
  /** The voters and designated successors of that value that did not answer, each with its error. */
  readonly silent: ReadonlyMap<NodeId, string>
}

/** Asks each voter separately for its state. Throws `refused` if one has applied a recovery that this node lacks. */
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
    await Promise.all(
      [...asked].map(async ([to, of]) => {
        const reply = await ask(to, { type: 'read', group, epoch: of }, signal).catch(error => {
          silent.set(to, toFleetError(error).message)
        })
        const value = reply?.type === 'state' ? reply.value : reply?.type === 'moved' ? reply.first : newest
        if (!isKnownEra(value)) throw alreadyRecoveredError(group, to)
        if (isNewer(value, newest)) newest = value
      }),
    )
    if (newest.epoch === epoch && (newest.successors === null || successors !== null)) return { newest, silent }
  }
}
