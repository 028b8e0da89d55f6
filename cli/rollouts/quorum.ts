// Reports that a group has lost its quorum, or is at risk of losing it.
import type { GroupVoters, Result, RolloutStatusView } from '../../protocol/api/index.ts'
import { FleetError } from '../../protocol/errors.ts'
import { distinctLosses, quorumLoss, quorumRemedy } from '../../protocol/rollouts/diagnosis.ts'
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

export const missingVoters = ({ voters }: GroupVoters): GroupVoters['voters'] =>
  voters.filter(({ problem }) => problem !== null)

/** Whether every missing voter is being rebooted by a rollout, and none is overdue. */
export function isOnlyRebooting(lost: GroupVoters, permits: RolloutStatusView['permits']): boolean {
  const rebooting = permits.filter(({ rebootBy = 0 }) => Date.now() < rebootBy).map(({ node }) => node)
  const missing = missingVoters(lost)
  return missing.length > 0 && missing.every(({ node }) => rebooting.includes(node))
}

/**
 * Picks the groups that lack a quorum only because of planned reboots. Uses the list of rollouts, which the daemon
 * serves without a quorum. Picks none for JSON output, which reports every lost quorum alike.
 */
export async function rebootingGroups(
  { client, json }: Context,
  groups: readonly GroupVoters[],
): Promise<GroupVoters[]> {
  const lost = groups.filter(({ recover, quorumRevoked }) => recover !== null && quorumRevoked !== true)
  if (json || lost.length === 0) return []
  const permits = await client.call('GET /v1/rollouts').then(
    ({ rollouts, concurrent = [] }) => [...rollouts, ...concurrent].flatMap(({ permits }) => permits),
    () => [],
  )
  return lost.filter(each => isOnlyRebooting(each, permits))
}

export function rebootText(lost: GroupVoters): string {
  const names = missingVoters(lost).map(({ name }) => name)
  const [noun, verb] = names.length === 1 ? ['voter', 'is'] : ['voters', 'are']
  return `${noun} ${names.join(', ')} of group ${lost.group} ${verb} rebooting for the rollout, which continues when the ${noun} ${verb} back`
}

/** Reapplies the current policy, which also re-signs any ledger recovery signed by a former operator. */
export const RENEW_RECOVERIES = 'fleetctl policy show --yaml > policy.yaml && fleetctl policy apply policy.yaml'

/** Formats a quorum loss and its remedy, with the suggested command on its own line. */
function quorumLines(lost: GroupVoters): string[] {
  if (lost.offline === true) return [quorumLoss(lost)]
  const { advice, command } = quorumRemedy(lost)
  return [quorumLoss(lost), advice, `  ${command}`].map(plain)
}

/** Like `context.show`, but first lists the groups without a quorum. JSON output has them under `lostQuorums`. */
export async function showAfterQuorumLoss(
  context: Context,
  lost: readonly GroupVoters[],
  value: object,
  text: () => string,
): Promise<void> {
  const rebooting = await rebootingGroups(context, lost)
  const linesOf = (each: GroupVoters) => (rebooting.includes(each) ? [plain(rebootText(each))] : quorumLines(each))
  if (lost.length === 0) context.show(value, text)
  else
    context.show({ lostQuorums: lost, ...value }, () =>
      [...distinctLosses(lost).flatMap(linesOf), '', text()].join('\n'),
    )
}

export function quorumError(lost: GroupVoters): FleetError {
  const { advice, command } = quorumRemedy(lost)
  return new FleetError('no-quorum', `${quorumLoss(lost)}. ${advice} ${command}`)
}

/** Like `quorumError`, but suggests no remedy if the missing voters are only rebooting. */
export async function quorumOrRebootError(context: Context, lost: GroupVoters): Promise<FleetError> {
  const [rebooting] = await rebootingGroups(context, [lost])
  return rebooting === undefined ? quorumError(lost) : new FleetError('no-quorum', rebootText(lost))
}

/**
 * Waits for the ledger read `read`, and checks the group's voters in the meantime. Throws `no-quorum`, with the remedy,
 * if the group has lost its quorum and this host has no local ledger to show.
 */
export function unlessQuorumLost<T>(context: Context, group: string, read: Promise<T>): Promise<T> {
  const checked = lostQuorums(context, group).then(async ([lost]) => {
    if (lost !== undefined && !lost.local) throw await quorumOrRebootError(context, lost)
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
      'warning: this node may still have a voter role to transfer to another member; see the daemon log for the outcome',
    )
  if (handingOff === true)
    warnings.push('warning: this node is still transferring its voter roles; see the daemon log for the outcome')
  if (warnings.length === 0) return []
  return [
    ...warnings,
    'Keep the data directory of this node until "fleetctl doctor" on another member reports a quorum.',
  ]
}
