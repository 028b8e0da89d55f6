// Why a rollout or a host does not move, and what to do about it. The daemon, fleetctl and the page all take these words
// from here. The page bundles this file, so it must import no schema.
import type { Blocked, GroupVoters, MissingImage, PermitView, Remedy, RolloutStatusView } from './api/index.ts'
import { formatDuration } from './input/duration.ts'

export type HostDiagnosis = Blocked['hosts'][number]

interface Named {
  readonly id: HostDiagnosis['node']
  readonly name: string
}

export interface HostFacts extends Named {
  /** Undefined if it is no longer listed. */
  readonly status: string | undefined
  readonly permit?: Pick<PermitView, 'token' | 'kind'> | undefined
  readonly isWrittenOff?: boolean
  /** From its last health report. */
  readonly layers?: readonly { readonly state: string; readonly wholeHost?: true | undefined }[] | undefined
  /** The policy's `reclaimAfter`, if the group's ledger is one that it applies to. */
  readonly reclaimAfterMs?: number | undefined
}

export const remedyText = ({ advice, command }: Remedy): string => `${advice}, run: ${command}`

export const hostText = ({ name, problem, remedy }: HostDiagnosis): string => `${name} ${problem} (${remedy})`

const isReplacingSystem = ({ state, wholeHost }: NonNullable<HostFacts['layers']>[number]): boolean =>
  wholeHost === true && ['draining', 'starting', 'verifying', 'reverting'].includes(state)

/** Why a host that is known not to serve does not. `members` shows whether a rebuilt host bears its name. */
export function diagnoseHost(host: HostFacts, members: readonly Named[]): HostDiagnosis {
  const { id: node, name, status, permit, reclaimAfterMs } = host
  const reference = members.some(other => other.name === name && other.id !== node) ? node : name
  const found = (cause: string, problem: string, advice: string, command?: string): HostDiagnosis =>
    command === undefined
      ? { node, name, cause, problem, remedy: advice }
      : { node, name, cause, problem, remedy: remedyText({ advice, command }), command }
  if (status !== 'alive' && status !== 'suspect') {
    const state = status === undefined ? 'is no longer a member' : status === 'left' ? 'has left' : 'is down'
    const isSwitching = status === 'failed' && permit !== undefined && host.layers?.some(isReplacingSystem) === true
    const holding = isSwitching ? 'is rebooting into another system, under' : `${state} and holds`
    const problem = permit === undefined ? state : `${holding} permit ${permit.token}`
    if (reclaimAfterMs !== undefined && (status === 'failed' || permit !== undefined))
      return found(
        'down',
        problem,
        `the voters go on without it once it has been gone for ${formatDuration(reclaimAfterMs)}`,
      )
    if (status === 'failed' && permit === undefined)
      return found('down', problem, 'bring it back or, to go on until it returns', `fleetctl force-leave ${reference}`)
    const writeOff = `fleetctl node write-off ${reference} --reason gone`
    if (isSwitching)
      return found('down', problem, 'it should return by itself; only if it is permanently gone', writeOff)
    return found('down', problem, 'bring it back or, if it is certainly down', writeOff)
  }
  if (host.isWrittenOff === true) {
    const problem = 'was written off, and gets no updates or traffic'
    return found('written-off', problem, 'switch it off or, to use it again', `fleetctl node readmit ${reference}`)
  }
  if (permit === undefined)
    return found('unhealthy', 'fails its checks', 'repair it; to see which check fails', 'fleetctl status')
  if (permit.kind === 'drain')
    return found('drained', 'is drained', 'to put it back into service', `fleetctl node undrain ${reference}`)
  const advice = 'let its update agent finish and release the permit'
  return found('rebooting', `holds permit ${permit.token} for a reboot`, advice)
}

const ORDER_ADVICE = { resume: 'to go on', undo: 'to roll it back', abort: 'to end it where it is' }

export const orderRemedy = (
  verb: keyof typeof ORDER_ADVICE,
  { group, app }: Pick<RolloutStatusView, 'group' | 'app'>,
): Remedy => ({
  advice: ORDER_ADVICE[verb],
  command: `fleetctl rollout ${verb} --group ${group}${app === undefined ? '' : ` --app ${app}`}`,
})

/** The hosts that hold up a rollout, and the command that it waits for. Empty if it needs nothing. */
export const obstaclesOf = ({ blocked, remedy }: Pick<RolloutStatusView, 'blocked' | 'remedy'>): string =>
  [blocked?.message, remedy && remedyText(remedy)].filter(Boolean).join('; ')

/** The doctor of fleetctl 0.2 parses `text`, so its form is fixed. */
export function describeMissing({ image, holders }: MissingImage): { problem: string; remedy: string; text: string } {
  const heldBy = holders.map(({ name, status }) => `${name} (${status})`).join(', ')
  const names = holders.map(({ name }) => name).join(' or ')
  const problem = `no live member has all of image ${image}${heldBy && `, last held by ${heldBy}`}`
  const remedy = `${names && `start fleetd on ${names}, or `}build or import the same image on any member`
  return { problem, remedy, text: `${problem}: ${remedy}` }
}

/** The voters that cannot vote, each with the cause. */
export const silentVoters = ({ voters }: GroupVoters): string[] =>
  voters.flatMap(({ name, problem }) => (problem === null ? [] : [`${name} (${problem})`]))

/** An offline device misses the voters of every group for the same reason, which is reported once. */
export const distinctLosses = (lost: readonly GroupVoters[]): GroupVoters[] =>
  lost.filter(each => each.offline !== true || each === lost.find(({ offline }) => offline))

export function quorumLoss(lost: GroupVoters): string {
  if (lost.offline === true) return 'this device is offline, so only its own state is current'
  if (lost.cutOff === true)
    return `this host has reached no other member of the fleet, so it cannot read the ledger of group ${lost.group}`
  const silent = silentVoters(lost)
  const count = lost.voters.length === 1 ? 'its only voter' : `${silent.length} of its ${lost.voters.length} voters`
  if (lost.mayBePartitioned === true)
    return `group ${lost.group} cannot be updated from here, and this side may be the one that is cut off: ${count} cannot be reached: ${silent.join(', ')}`
  return `group ${lost.group} has lost its quorum, so none of its hosts can be updated: ${count} cannot vote: ${silent.join(', ')}`
}

/** The advice is whole sentences, which lead to the command. */
export function quorumRemedy({ recover, mayBePartitioned, offline }: GroupVoters): Remedy {
  if (offline === true)
    return { advice: 'It catches up when it reconnects. See what it runs:', command: 'fleetctl status' }
  if (mayBePartitioned === true)
    return {
      advice:
        'Those voters may still be at work, so check the network first. If they are permanently gone, mark each with "fleetctl force-leave NAME" and ask again. See which hosts are out of reach:',
      command: 'fleetctl members --status failed',
    }
  if (recover === null)
    return {
      advice: 'Check that the other hosts run and that this one can reach them. See what another member lists:',
      command: 'fleetctl members',
    }
  const advice = recover.includes(' --lost ')
    ? 'Start those voters again with their data directories. Only if they are permanently gone, recover the ledger:'
    : 'Those voters are running, so no host will be written off. Recover the ledger:'
  return { advice, command: recover }
}
