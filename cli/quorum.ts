// How commands report a group that has lost the majority of its voters, or may lose it.
import type { GroupVoters, Result } from '../protocol/api/index.ts'
import { FleetError } from '../protocol/errors.ts'
import type { Context } from './context.ts'
import { plain } from './text.ts'

/**
 * The groups without a majority, of all or of one. Empty if the daemon cannot tell, because it is too old or the caller
 * is a deployer: the command's own request then reports what it can.
 */
export const lostQuorums = ({ client }: Context, group: string | undefined): Promise<readonly GroupVoters[]> =>
  client.call('GET /v1/voters', { query: { group, lost: 'true' } }).then(
    ({ groups }) => groups,
    () => [],
  )

/** The voters that cannot vote, each with the cause. */
export const silentVoters = ({ voters }: GroupVoters): string[] =>
  voters.flatMap(({ name, problem }) => (problem === null ? [] : [`${name} (${problem})`]))

export function quorumLoss(lost: GroupVoters): string {
  const silent = silentVoters(lost)
  const count = lost.voters.length === 1 ? 'its only voter' : `${silent.length} of its ${lost.voters.length} voters`
  return `group ${lost.group} has lost its quorum, so none of its hosts can be updated: ${count} cannot vote: ${silent.join(', ')}`
}

export const QUORUM_REMEDY =
  'Start those voters again with their data directories. Only if they are permanently gone, recover the ledger:'

/** The loss and its remedy, with the command on a line of its own. */
const quorumLines = (lost: GroupVoters): string[] => [quorumLoss(lost), QUORUM_REMEDY, `  ${lost.recover}`].map(plain)

/** Like `context.show`, but begins with the groups that have lost their quorum. In JSON they are `lostQuorums`. */
export function showAfterQuorumLoss(
  context: Context,
  lost: readonly GroupVoters[],
  value: object,
  text: () => string,
): void {
  if (lost.length === 0) context.show(value, text)
  else context.show({ lostQuorums: lost, ...value }, () => [...lost.flatMap(quorumLines), '', text()].join('\n'))
}

export const quorumError = (lost: GroupVoters): FleetError =>
  new FleetError('no-quorum', `${quorumLoss(lost)}. ${QUORUM_REMEDY} ${lost.recover}`)

/** Throws `no-quorum` with the remedy, unless this host has a local ledger to show instead. */
export async function assertQuorum(context: Context, group: string): Promise<void> {
  const [lost] = await lostQuorums(context, group)
  if (lost !== undefined && !lost.local) throw quorumError(lost)
}

/** What `leave` adds if the node did not hand on all its votes. */
export function voteWarnings({ keptVotes = [], handingOff }: Result<'POST /v1/leave'>): string[] {
  const warnings = keptVotes.map(({ reason }) => `warning: its vote was not handed on: ${plain(reason)}`)
  if (handingOff === true) warnings.push('warning: its votes are not handed on yet; the daemon logs the outcome')
  if (warnings.length === 0) return []
  return [...warnings, 'Keep its data directory until "fleetctl doctor" on another member reports a quorum.']
}
