import { isKnownToLack, type NodeId } from '../../../protocol/index.ts'
import { type LedgerValue, mayCloseEpoch, type SeenEpoch, seeEpoch } from '../../../rollout/index.ts'
import { timeLimit } from '../../base/time-limit.ts'
import { defineRpc, NIL } from '../../network/rpc/define.ts'
import type { LedgerContext } from '../context.ts'
import type { LedgerTable } from '../group-ledgers.ts'
import { assertKnownGroup, CHANGE_TIMEOUT_MS, groupAndEpoch, REQUEST_TIMEOUT_MS } from './voter-offers.ts'

/**
 * The RPC that withdraws a node's consent to become a voter. The response is empty, so the caller must confirm the
 * result with a quorum read.
 */
const WITHDRAW = defineRpc('voter-withdraw', { request: groupAndEpoch, response: NIL })

/**
 * Lets a leaving member withdraw its consent to become a voter. On request, a current voter starts a new epoch with the
 * same voters, which invalidates any pending voter change.
 */
export interface VoterWithdrawals {
  /**
   * Whether any voter might accept a member's request to withdraw as a voter candidate. False only if every voter is
   * known to run an older fleetd.
   */
  isSupported(value: LedgerValue): boolean
  /**
   * Tells one live voter that this node no longer agrees to become a voter. Each attempt picks a different voter. Never
   * throws.
   */
  request(value: LedgerValue, attempt: number, signal: AbortSignal): Promise<void>
  /**
   * Records when this voter first sees the group's current epoch. A leaving member can have an epoch closed only once
   * the epoch has reached a minimum age.
   */
  observe(group: string): void
}

export function createVoterWithdrawals(context: LedgerContext, groups: LedgerTable): VoterWithdrawals {
  const { network, directory, members, now, log } = context
  const epochs = new Map<string, SeenEpoch>()
  const closing = new Set<string>()
  const closesEpochs = (voter: NodeId): boolean => !isKnownToLack(directory.find(voter), 'closesEpochs')

  function observe(group: string): SeenEpoch {
    const seen = seeEpoch(epochs.get(group), groups.of(group).view.lastVoters().epoch, now())
    epochs.set(group, seen)
    return seen
  }

  async function close(group: string, epoch: number): Promise<void> {
    const signal = timeLimit(CHANGE_TIMEOUT_MS)
    const outcome = await groups.propose(group, { type: 'close-epoch', of: epoch }, signal)
    // Send the resulting value to the voters even after a refusal. The first attempt may have closed the epoch, in
    // which case only its retry was refused, by the new epoch.
    if (outcome.type !== 'no-quorum') await groups.of(group).quorum.install(outcome.value, signal)
  }

  WITHDRAW.serve(network, async ([group, epoch], from) => {
    assertKnownGroup(group, members)
    const isVoter = groups.of(group).view.lastVoters().voters.includes(network.self)
    if (isVoter && !closing.has(group) && mayCloseEpoch(observe(group), epoch, now())) {
      const name = directory.find(from)?.name ?? from
      log.info(
        { group, epoch },
        `cancelling any pending change of voters in group ${group}, because ${name} is leaving`,
      )
      closing.add(group)
      await close(group, epoch).finally(() => closing.delete(group))
    }
  })

  return {
    observe,
    isSupported: ({ voters }) => voters.some(closesEpochs),
    async request({ group, epoch, voters }, attempt, signal) {
      const able = voters.filter(voter => closesEpochs(voter) && members.isAlive(voter))
      if (able.length === 0) return
      const voter = able[attempt % able.length]!
      const limit = timeLimit(REQUEST_TIMEOUT_MS, signal)
      await WITHDRAW.call(network, voter, [group, epoch], limit, members.addresses(voter)).catch(error =>
        log.debug(
          { group, voter, err: error },
          "failed to withdraw this node's agreement to become a voter; will retry",
        ),
      )
    },
  }
}
