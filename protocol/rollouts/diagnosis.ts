// Messages that explain why a rollout or a host is stuck, and how to fix it. The daemon, fleetctl and the web page
// share them. This file is bundled into the web page, so it must not import any schema.
import type { Blocked, GroupVoters, MissingImage, PermitView, Remedy, RolloutStatusView } from '../api/index.ts'
import { formatDuration } from '../input/duration.ts'

export type HostDiagnosis = Blocked['hosts'][number]

interface Named {
  readonly id: HostDiagnosis['node']
  readonly name: string
}

export interface HostFacts extends Named {
  /** The host's membership status. Undefined if it is no longer in the member list. */
  readonly status: string | undefined
  readonly permit?: Pick<PermitView, 'token' | 'kind'> | undefined
  readonly isWrittenOff?: boolean
  /** The layer states from the host's last health report. */
  readonly layers?: readonly LayerFacts[] | undefined
  /**
   * The policy's `reclaimAfter`: how long the voters wait for a lost host. Unset if it does not apply to this ledger.
   */
  readonly reclaimAfterMs?: number | undefined
}

interface LayerFacts {
  readonly state: string
  readonly health?: string | undefined
  readonly wholeHost?: true | undefined
}

export const remedyText = ({ advice, command }: Remedy): string => `${advice}, run: ${command}`

export const hostText = ({ name, problem, remedy }: HostDiagnosis): string => `${name} ${problem} (${remedy})`

const isReplacingSystem = ({ state, wholeHost }: LayerFacts): boolean =>
  wholeHost === true && ['draining', 'starting', 'verifying', 'reverting'].includes(state)

/** A host reports a program that is still starting as failing, and that report can outlast the host's permit. */
function isOnlyStarting({ layers = [] }: HostFacts): boolean {
  const failing = layers.filter(({ health }) => health === 'failing')
  return failing.length > 0 && failing.every(({ state }) => state === 'starting')
}

/**
 * Explains why a host is out of service, and how to fix that. If another member has the same name, e.g. after the host
 * was rebuilt, the suggested commands use the node id instead.
 */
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
    const holding = isSwitching ? 'is rebooting into a different system image and holds' : `${state} and holds`
    const problem = permit === undefined ? state : `${holding} permit ${permit.token}`
    if (reclaimAfterMs !== undefined && (status === 'failed' || permit !== undefined))
      return found(
        'down',
        problem,
        `rollouts continue without this host once it has been gone for ${formatDuration(reclaimAfterMs)}`,
      )
    if (status === 'failed' && permit === undefined)
      return found(
        'down',
        problem,
        'bring the host back; alternatively, to let rollouts continue while it is down',
        `fleetctl force-leave ${reference}`,
      )
    const writeOff = `fleetctl node write-off ${reference} --reason gone`
    if (isSwitching)
      return found(
        'down',
        problem,
        'wait for the host to finish rebooting or, only if it is permanently gone',
        writeOff,
      )
    return found('down', problem, 'bring the host back or, only if you are certain that it will stay down', writeOff)
  }
  if (host.isWrittenOff === true) {
    const problem = 'was written off, and gets no updates or traffic'
    return found(
      'written-off',
      problem,
      'switch the host off; alternatively, to put it back into service',
      `fleetctl node readmit ${reference}`,
    )
  }
  if (permit === undefined && isOnlyStarting(host))
    return found('unhealthy', 'was still starting at its last health report', 'if this lasts', 'fleetctl status')
  if (permit === undefined)
    return found('unhealthy', 'fails its checks', 'repair the host; to see which check fails', 'fleetctl status')
  if (permit.kind === 'drain')
    return found('drained', 'is drained', 'to put it back into service', `fleetctl node undrain ${reference}`)
  const advice = "wait for the host's update agent to finish and release the permit"
  return found('rebooting', `holds permit ${permit.token} for a reboot`, advice)
}

const ORDER_ADVICE = {
  resume: 'to resume the rollout',
  undo: 'to roll it back',
  abort: 'to end the rollout without rolling back',
}

export const orderRemedy = (
  verb: keyof typeof ORDER_ADVICE,
  { group, app }: Pick<RolloutStatusView, 'group' | 'app'>,
): Remedy => ({
  advice: ORDER_ADVICE[verb],
  command: `fleetctl rollout ${verb} --group ${group}${app === undefined ? '' : ` --app ${app}`}`,
})

/** Describes the hosts that block a rollout and the command that unblocks it. Empty if nothing blocks the rollout. */
export const obstaclesOf = ({ blocked, remedy }: Pick<RolloutStatusView, 'blocked' | 'remedy'>): string =>
  [blocked?.message, remedy && remedyText(remedy)].filter(Boolean).join('; ')

/** Describes an image that no live member has in full. Keep the format of `text`: `fleetctl doctor` 0.2 parses it. */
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

/**
 * Keeps only the first `offline` entry among the groups without a quorum. Otherwise an offline device would report the
 * same problem for every group.
 */
export const distinctLosses = (lost: readonly GroupVoters[]): GroupVoters[] =>
  lost.filter(each => each.offline !== true || each === lost.find(({ offline }) => offline))

export function quorumLoss(lost: GroupVoters): string {
  if (lost.offline === true) return 'this device is offline, so its information about other hosts may be out of date'
  if (lost.cutOff === true)
    return `this host has reached no other member of the fleet, so it cannot read the ledger of group ${lost.group}`
  const silent = silentVoters(lost)
  const count = lost.voters.length === 1 ? 'its only voter' : `${silent.length} of its ${lost.voters.length} voters`
  if (lost.mayBePartitioned === true)
    return `group ${lost.group} cannot be updated from here, and this host may be on the minority side of a network partition: ${count} cannot be reached: ${silent.join(', ')}`
  return `group ${lost.group} has lost its quorum, so none of its hosts can be updated: ${count} cannot vote: ${silent.join(', ')}`
}

/** Returns the remedy for a lost quorum. The advice is in full sentences, the last of which introduces the command. */
export function quorumRemedy(lost: GroupVoters): Remedy {
  const { group, voters, recover, mayBePartitioned, offline, quorumRevoked, awaitsDisk } = lost
  if (offline === true)
    return {
      advice: 'This device catches up when it reconnects. To see what it is running:',
      command: 'fleetctl status',
    }
  if (awaitsDisk === true)
    return {
      advice: 'Free some space on that disk, or make it writable. The voter then resumes by itself. To check:',
      command: `fleetctl ledger show ${group}`,
    }
  if (mayBePartitioned === true)
    return {
      advice:
        'Those voters may still be running, so check the network first. If they are permanently gone, mark each with "fleetctl force-leave NAME" and check again. To list the unreachable hosts:',
      command: 'fleetctl members --status failed',
    }
  if (recover === null)
    return {
      advice:
        'Check that the other hosts are running and reachable from this host. Then view the member list on another host:',
      command: 'fleetctl members',
    }
  if (quorumRevoked === true)
    return {
      advice: 'Revoked voters cannot rejoin, and too few others remain for a quorum. Once they are off, run:',
      command: recover,
    }
  const restart =
    voters.length === 1
      ? 'Start that voter again with its data directory. Only if it is'
      : 'Start those voters again with their data directories. Only if they are'
  const advice = recover.includes(' --lost ')
    ? `${restart} permanently gone, recover the ledger:`
    : 'Those voters cannot vote but are still running, so a recovery will not take their hosts out of service. Recover the ledger:'
  return { advice, command: recover }
}
