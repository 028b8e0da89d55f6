// Messages that explain why a rollout or a host is stuck, and how to fix it. The daemon, fleetctl and the web page
// share them. This file is bundled into the web page, so it must not import any schema.
import type { Blocked, GroupVoters, HostStage, MissingImage, Remedy, RolloutStatusView } from '../api/index.ts'
import { type HostCause, remedyText, type ServiceFacts, wordingOf } from './host-causes.ts'

export type HostDiagnosis = Blocked['hosts'][number]

export const hostText = ({ name, problem, remedy }: HostDiagnosis): string => `${name} ${problem} (${remedy})`

/** The causes that concern all of a host's apps. `hostCauseOf` puts them before those of any one app. */
export function outOfService(host: ServiceFacts): HostCause | undefined {
  if (host.status !== 'alive' && host.status !== 'suspect') return { code: host.isWrittenOff ? 'lost' : 'down', host }
  if (host.isWrittenOff) return { code: 'written-off', host }
  return host.permit?.kind === 'drain' || host.drainReason != null ? { code: 'drained', host } : undefined
}

/** Returns why a host that is in service counts as unavailable. */
function whyUnavailable(host: ServiceFacts): HostCause {
  if (host.permit !== undefined) return { code: 'rebooting', host }
  // A host reports a program that is still starting as failing, and that report can outlast the host's permit.
  const failing = (host.layers ?? []).filter(({ health }) => health === 'failing')
  return { code: failing.length > 0 && failing.every(({ state }) => state === 'starting') ? 'starting' : 'unhealthy' }
}

/** Explains why a host that is known to hold up others does so, and how to fix that. */
export function diagnoseHost(
  host: Omit<ServiceFacts, 'drainReason'>,
  members: readonly Pick<ServiceFacts, 'id' | 'name'>[],
): HostDiagnosis {
  const { id: node, name } = host
  const hasNamesake = members.some(other => other.name === name && other.id !== node)
  const cause = outOfService({ ...host, hasNamesake }) ?? whyUnavailable(host)
  const { blocker, text, remedy, unblock = remedy } = wordingOf(cause)
  const advice = unblock!(cause)!
  const diagnosis = { node, name, cause: blocker!, problem: text(cause), remedy: remedyText(advice) }
  return advice.command === undefined ? diagnosis : { ...diagnosis, command: advice.command }
}

export const STAGE_LABELS: Readonly<Record<HostStage, string>> = {
  fetching: 'fetching',
  unpacking: 'unpacking',
  waiting: 'waiting for a permit',
  draining: 'draining',
  starting: 'starting',
  checking: 'checking',
  reverting: 'rolling back',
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
export const nonVoting = ({ voters }: GroupVoters): string[] =>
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
  const silent = nonVoting(lost)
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
