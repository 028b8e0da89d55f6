// Reports that a group has lost its quorum (a majority of its voters), or is at risk of losing it.
import type { GroupVoters, Result } from '../../protocol/api/index.ts'
import { distinctLosses, quorumLoss, quorumRemedy } from '../../protocol/diagnosis.ts'
import { FleetError } from '../../protocol/errors.ts'
import type { Context } from '../context.ts'
import { plain } from '../output/text.ts'

/**
 * Lists the groups that have lost their quorum, checking only `group` if given. Returns an empty list if the request
 * fails, as it does with an old daemon or a deployer key. The command's main request will report any real error.
 */
export const lostQuorums = ({ client }: Context, group: string | undefined): Promise<readonly GroupVoters[]> =>
  client.call('GET /v1/voters', { query: { group, lost: 'true' } }).then(
    ({ groups }) => groups,
    () => [],
  )

/** The command that re-signs the ledger recoveries that former operators signed. It applies the policy unchanged. */
export const RENEW_RECOVERIES = 'fleetctl policy show --yaml > policy.yaml && fleetctl policy apply policy.yaml'

/** Formats a quorum loss and its remedy, with the suggested command on its own line. */
function quorumLines(lost: GroupVoters): string[] {
  if (lost.offline === true) return [quorumLoss(lost)]
  const { advice, command } = quorumRemedy(lost)
  return [quorumLoss(lost), advice, `  ${command}`].map(plain)
}

/** Like `context.show`, but first lists the groups without a quorum. JSON output has them under `lostQuorums`. */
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

/**
 * Waits for the ledger read `read`, and checks the group's voters in the meantime. Throws `no-quorum`, with the remedy,
 * if the group has lost its quorum and this host has no local ledger to show.
 */
export function unlessQuorumLost<T>(context: Context, group: string, read: Promise<T>): Promise<T> {
  const checked = lostQuorums(context, group).then(([lost]) => {
    if (lost !== undefined && !lost.local) throw quorumError(lost)
    return read
  })
  return Promise.race([read.catch(() => checked), checked])
}

/** Returns the warnings that `fleetctl leave` prints if the node did not transfer all its voter roles. */
export function voteWarnings({ keptVotes = [], handingOff, lastMember, moving }: Result<'POST /v1/leave'>): string[] {
  if (lastMember === true)
    return [
      "This node was the last member. Its data directory holds the fleet's ledgers; keep the directory if you may need the fleet again.",
    ]
  const warnings = keptVotes.map(
    ({ reason }) => `warning: this node's voter role was not transferred to another member: ${plain(reason)}`,
  )
  if (moving !== undefined)
    warnings.push(
      'warning: if this node is a voter, it has not transferred that role yet; see the daemon log for the outcome',
    )
  if (handingOff === true)
    warnings.push('warning: this node is still transferring its voter roles; see the daemon log for the outcome')
  if (warnings.length === 0) return []
  return [
    ...warnings,
    'Keep the data directory of this node until "fleetctl doctor" on another member reports a quorum.',
  ]
}
