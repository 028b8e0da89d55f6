// How commands report a group that has lost the majority of its voters, or may lose it.
import type { GroupVoters, Result } from '../../protocol/api/index.ts'
import { distinctLosses, quorumLoss, quorumRemedy } from '../../protocol/diagnosis.ts'
import { FleetError } from '../../protocol/errors.ts'
import type { Context } from '../context.ts'
import { plain } from '../output/text.ts'

/**
 * The groups without a majority, of all or of one. Empty if the daemon cannot tell, because it is too old or the caller
 * is a deployer: the command's own request then reports what it can.
 */
export const lostQuorums = ({ client }: Context, group: string | undefined): Promise<readonly GroupVoters[]> =>
  client.call('GET /v1/voters', { query: { group, lost: 'true' } }).then(
    ({ groups }) => groups,
    () => [],
  )

/** Applying the policy unchanged re-signs what removed operators signed. */
export const RENEW_RECOVERIES = 'fleetctl policy show --yaml > policy.yaml && fleetctl policy apply policy.yaml'

/** The loss and its remedy, with the command on a line of its own. */
function quorumLines(lost: GroupVoters): string[] {
  if (lost.offline === true) return [quorumLoss(lost)]
  const { advice, command } = quorumRemedy(lost)
  return [quorumLoss(lost), advice, `  ${command}`].map(plain)
}

/** Like `context.show`, but begins with the groups that have lost their quorum. In JSON they are `lostQuorums`. */
export function showAfterQuorumLoss(
  context: Context,
  lost: readonly GroupVoters[],
  value: object,
  text: () => string,
): void {
  if (lost.length === 0) context.show(value, text)
  else
    context.show({ lostQuorums: lost, ...value }, () =>
      [...distinctLosses(lost).flatMap(quorumLines), '', text()].join('\n'),
    )
}

export function quorumError(lost: GroupVoters): FleetError {
  const { advice, command } = quorumRemedy(lost)
  return new FleetError('no-quorum', `${quorumLoss(lost)}. ${advice} ${command}`)
}

/** Throws `no-quorum` with the remedy, unless this host has a local ledger to show instead. */
export async function assertQuorum(context: Context, group: string): Promise<void> {
  const [lost] = await lostQuorums(context, group)
  if (lost !== undefined && !lost.local) throw quorumError(lost)
}

/** What `leave` adds if the node did not hand on all its votes. */
export function voteWarnings({ keptVotes = [], handingOff, lastMember }: Result<'POST /v1/leave'>): string[] {
  if (lastMember === true)
    return [
      "It was the last member. Its data directory holds the fleet's ledgers; keep it if you may need the fleet again.",
    ]
  const warnings = keptVotes.map(({ reason }) => `warning: its vote was not handed on: ${plain(reason)}`)
  if (handingOff === true) warnings.push('warning: its votes are not handed on yet; the daemon logs the outcome')
  if (warnings.length === 0) return []
  return [...warnings, 'Keep its data directory until "fleetctl doctor" on another member reports a quorum.']
}
